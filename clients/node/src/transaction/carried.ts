// Carries the votes of the databases where that is possible, and commits there. See docs/internals/carried-votes.md.

import { Mysql } from "../branches/mysql.js";
import { STEP_MAX, Voter } from "../branches/voter.js";
import { explain } from "../cluster/exchange.js";
import { ENDED_OTHERWISE } from "../cluster/protocol.js";
import { Unknown } from "../common/errors.js";
import { allEnded } from "../common/waiting.js";
import { prepareAll } from "./entry.js";
import type { Held } from "./holdings.js";
import type { State } from "./state.js";

const VOTERS_MAX = 3;
// A transaction that is known to be committed waits so many milliseconds until the adapters have applied the rest.
const APPLY_MAX = 2000;

/** The votes of one transaction. */
export class Ballot {
  /** Whether this process has committed a branch, so that the transaction cannot be aborted. */
  hasCommitted = false;
  private voters: Voter[] = [];

  constructor(
    private readonly state: State,
    private readonly branches: Held[],
  ) {}

  /** Prepares the branches. They keep their connections if their votes are carried. */
  async prepare(signal?: AbortSignal): Promise<void> {
    const { state } = this;
    const why = this.exclusion() ?? this.findVoters();
    if (why !== undefined) {
      if (why) state.votes = { not_carried: why };
      return prepareAll(state, this.branches, state.isPrompt);
    }
    signal?.throwIfAborted();
    const { voters } = this;
    state.prepared.push(...voters.map(({ participant }) => participant));
    await allEnded(voters.map((voter) => voter.vote()));
    for (const { participant } of voters) state.parts.set(participant, { prepared: "true" });
    const weak = voters.find(({ unproved }) => unproved);
    const offers = voters.map(({ offer }) => offer);
    const carried = { voters: digitsOf(offers), locks: offers.map(({ lock }) => lock).join(), proved: !weak };
    state.votes = { carried, not_carried: weak && `${weak.participant}: ${weak.unproved}` };
  }

  /** Returns whether the transaction is committed. Otherwise it is handed over, and the commit request must follow. */
  async commit(signal?: AbortSignal): Promise<boolean> {
    const { state, voters } = this;
    if (!voters.length) return false;
    const mayCommit = state.votes?.carried?.proved && (await this.record(signal));
    const commits = mayCommit ? await Promise.all(voters.map((voter) => voter.commit())) : [];
    this.hasCommitted = commits.includes(true);
    await this.letGo();
    if (!this.hasCommitted) return false;
    // On the usual way, the cluster names each database with this result.
    state.results = Object.fromEntries(voters.map(({ participant }) => [participant, null]));
    if (!commits.includes(false)) return true;
    // The transaction is committed, whether or not the cluster answers.
    const answer = await state.cluster.tryCommit(state, "applied", APPLY_MAX);
    if (answer?.code === ENDED_OTHERWISE) throw new Unknown(explain(answer), state.id, answer);
    return true;
  }

  /** Lets the connections of the prepared branches go. */
  async letGo(): Promise<void> {
    await Promise.all(this.voters.map((voter) => voter.letGo()));
  }

  /** Why no such transaction is carried. That is empty if no word is needed. */
  private exclusion(): string | undefined {
    const { state, branches } = this;
    if (branches.some(({ branch }) => branch?.source.enclose)) return "";
    if (state.step) return "the transaction is a step of a saga";
    if (state.parts.size || state.mayBeBound) return "the transaction has a part, or starts or signals a saga";
    if (branches.length > VOTERS_MAX) return `the transaction has more than ${VOTERS_MAX} databases`;
    return state.isPrompt ? undefined : "an earlier attempt may have been too slow";
  }

  /** Sets `voters`, or returns why one of the databases cannot be a voter. */
  private findVoters(): string | undefined {
    const { offers } = this.state.cluster;
    // Each database is looked up, so that all offers are renewed together.
    const all = this.branches.map(({ entry: { participant }, branch }) => ({ participant, branch, ...offers.get(participant) }));
    const digits = digitsOf(all.flatMap(({ carried }) => carried ?? []));
    const voters: Voter[] = [];
    for (const { participant, branch, carried, not_carried } of all) {
      if (!carried) return `${participant}: ${not_carried ?? "it has no offer"}`;
      if (!(branch instanceof Mysql)) return `${participant}: another copy of the package has the connection`;
      if (branch.source.lender?.isSingle) return `${participant}: the database is a single connection, and no pool`;
      if (!branch.database.isMariadb) return `${participant}: the server is not MariaDB`;
      voters.push(new Voter(branch, carried, digits));
    }
    this.voters = voters;
    return undefined;
  }

  /** Returns whether the cluster lets this process commit. */
  private async record(signal?: AbortSignal): Promise<boolean> {
    return (await this.state.cluster.tryCommit(this.state, "recorded", STEP_MAX, signal))?.outcome === "recorded";
  }
}

function digitsOf(offers: { voter: string }[]): string {
  return offers.map(({ voter }) => voter).sort().join("");
}
