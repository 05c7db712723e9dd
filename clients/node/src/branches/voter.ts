// A branch whose vote this process carries. The statements are the cluster's. See docs/internals/carried-votes.md.

import type { Offer, Offers } from "../cluster/offers";
import { causes, serverCode, TriumvirError } from "../common/errors";
import type { Branch } from "./branch";

/** The connections wait so many milliseconds for the record, for the acceptance, and for the commits. */
export const STEP_MAX = 1000;
const NO_LOCK = "the connection has not found the adapter's lock, or the server's settings have changed";

export class Voter {
  readonly participant: string;
  /** Why the work is prepared without a proof. */
  unproved?: string;
  private readonly offers: Offers;
  private isPrepared = false;

  constructor(
    private readonly branch: Branch,
    readonly offer: Offer,
    /** The digits of all voters of the transaction. */
    private readonly voters: string,
  ) {
    this.participant = branch.entry.participant;
    this.offers = branch.entry.state.cluster.offers;
  }

  /** Returns why the session cannot carry the vote. That is empty if it can. */
  async check(): Promise<string> {
    const { participant, offer, offers } = this;
    const known = offers.checked(participant);
    if (known !== undefined || !offer.check) return known ?? "";
    const lack = (await this.branch.ask(offer.check)) ?? "";
    offers.setChecked(participant, lack);
    return lack;
  }

  /** Prepares the work, and keeps the connection. */
  async vote(): Promise<void> {
    try {
      await this.branch.vote(this.filled(this.offer.vote));
    } catch (error) {
      await this.doWithoutProof(error);
    }
    this.isPrepared = true;
  }

  /** Returns whether the acceptance is stored. */
  accept(): Promise<boolean> {
    return this.succeeds(this.branch.ask(...this.filled([this.offer.accept])));
  }

  /** Returns whether the work is committed for certain. The connection goes back in any case. */
  async commit(): Promise<boolean> {
    const isCommitted = await this.succeeds(this.branch.commitVoted(this.filled(this.offer.commit)));
    await this.letGo();
    return isCommitted;
  }

  /** Leaves prepared work to the adapter. After this, nothing in this process commits it or rolls it back. */
  async letGo(): Promise<void> {
    if (this.isPrepared) await this.branch.giveBack();
  }

  /** Throws `failure`, unless the work is prepared all the same. */
  private async doWithoutProof(failure: unknown): Promise<void> {
    const { branch, participant, offer, offers } = this;
    const code = serverCode(failure);
    const again = () => branch.ask(...this.filled(offer.vote_unproved)).then(() => true, () => false);
    if (code === offer.unproved) offers.spoil(participant, offer, (this.unproved = NO_LOCK));
    else if (code && offer.vote_unproved.length && (await again())) {
      offers.setChecked(participant, (this.unproved = `the marker was refused: ${causes(failure).at(-1)?.message}`));
    } else {
      // Such a session may have prepared work, and the short timeout of the vote.
      if (!offer.accept) await branch.cutOff();
      throw failure;
    }
  }

  /** After a failure, or without an answer in time, the connection is closed. */
  private async succeeds(statement: Promise<unknown>): Promise<boolean> {
    const { branch } = this;
    const hasSucceeded = await new Promise<boolean>((resolve) => {
      const timer = setTimeout(() => {
        branch.gate.lose(new TriumvirError(`${this.participant}: the database has not answered in time`));
        resolve(false);
      }, STEP_MAX);
      statement.then(() => resolve(true), () => resolve(false)).finally(() => clearTimeout(timer));
    });
    if (!hasSucceeded) await branch.cutOff();
    return hasSucceeded;
  }

  private filled(statements: string[]): string[] {
    return statements.map((sql) => sql.replaceAll("{txn}", this.branch.entry.state.id).replaceAll("{voters}", this.voters));
  }
}
