// A branch whose vote this process carries. The statements are the cluster's. See docs/internals/carried-votes.md.

import type { Offer } from "../cluster/offers.js";
import { serverCode, TriumvirError } from "../common/errors.js";
import type { Mysql } from "./mysql.js";

/** The connections wait so many milliseconds for the record, and for the commits. */
export const STEP_MAX = 1000;
const NO_LOCK = "the connection has not found the adapter's lock, or the server's settings have changed";

export class Voter {
  readonly participant: string;
  /** Why the work is prepared without a proof. */
  unproved?: string;
  private isPrepared = false;

  constructor(
    private readonly branch: Mysql,
    readonly offer: Offer,
    /** The digits of all voters of the transaction. */
    private readonly voters: string,
  ) {
    this.participant = branch.entry.participant;
  }

  /** Prepares the work, and keeps the connection. */
  async vote(): Promise<void> {
    const { branch, participant, offer } = this;
    try {
      await branch.vote(this.filled(offer.vote));
    } catch (error) {
      if (serverCode(error) !== offer.unproved) {
        // Such a session may have prepared work, and the short timeout of the vote.
        await branch.cutOff();
        throw error;
      }
      this.unproved = NO_LOCK;
      branch.entry.state.cluster.offers.spoil(participant, offer, NO_LOCK);
    }
    this.isPrepared = true;
  }

  /** Returns whether the work is committed for certain. Then the connection goes back, and otherwise it is closed. */
  async commit(): Promise<boolean> {
    const { branch } = this;
    const committed = branch.commitVoted(this.filled(this.offer.commit));
    const isCommitted = await new Promise<boolean>((resolve) => {
      const timer = setTimeout(() => {
        branch.gate.lose(new TriumvirError(`${this.participant}: the database has not answered in time`));
        resolve(false);
      }, STEP_MAX);
      committed.then(() => resolve(true), () => resolve(false)).finally(() => clearTimeout(timer));
    });
    await (isCommitted ? branch.giveBack() : branch.cutOff());
    return isCommitted;
  }

  /** Leaves prepared work to the adapter. After this, nothing in this process commits it or rolls it back. */
  async letGo(): Promise<void> {
    if (this.isPrepared) await this.branch.giveBack();
  }

  private filled(statements: string[]): string[] {
    return statements.map((sql) => sql.replaceAll("{txn}", this.branch.entry.state.id).replaceAll("{voters}", this.voters));
  }
}
