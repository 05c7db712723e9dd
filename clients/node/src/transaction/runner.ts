import { scopes, waitingAround } from "../branches/scopes.js";
import { awaited, isFinal, isTransient } from "../branches/transient.js";
import { millisOf } from "../cluster/clock.js";
import type { Cluster } from "../cluster/cluster.js";
import { Turns } from "../cluster/turns.js";
import { checkedId, checkFunction, checkName, checkOptions, finished } from "../common/checks.js";
import { shown } from "../common/errors.js";
import { shared } from "../common/shared.js";
import { type Abortable, abortable, Backoff, ignore } from "../common/waiting.js";
import { parseOnePhaseId } from "../markers/keys.js";
import { runAttempt } from "./attempt.js";
import type { Registry } from "./holdings.js";
import { OnePhase } from "./one-phase.js";
import { State } from "./state.js";
import { Transaction } from "./transaction.js";

const NESTED = "a nested transaction";
const NOT_PASSED =
  "this call runs in the context of another transaction. To join that one, pass it as the option `transaction`. " +
  "For separate work, use `independent`";

/** What a `TestServer` changes for all its clients. */
export interface Fixture {
  /** Whether a database is inside a test's transaction. */
  readonly isEnclosing?: boolean;
  /** Replaces the databases that are inside a test's transaction. */
  registry(databases: Registry): Registry;
  /** Is told of each attempt at a step. */
  follow(state: State, ended: Promise<void>): void;
}

/** By the address of the server. */
export const fixtures = shared("fixtures", () => new Map<string, Fixture>());

export function fixtureOf(cluster: Cluster): Fixture | undefined {
  return fixtures.get(cluster.replicas.all[0]);
}

/** The options of `transact` and `begin`. */
export interface TransactOptions {
  /** Aborts the transaction. The call rejects with the signal's reason only if nothing is committed. */
  signal?: AbortSignal;
  /** If you retry the work yourself: the `firstAttempt` of the failed transaction. Older work wins a conflict. */
  firstAttempt?: string;
  /** The transaction to join. The work then commits with that one. */
  transaction?: Transaction;
  /** The databases that the work must enter. The transaction fails if one of them has had no block. */
  databases?: readonly string[];
}

/** Runs the transactions of one client. Work either joins another transaction, or is retried until it commits. */
export class Runner {
  /** The options of its running workers. */
  readonly workers = new Set<Abortable>();

  constructor(
    /** A `TestServer` replaces it. */
    public cluster: Cluster,
    readonly databases: Registry,
    private readonly retryOn?: (error: unknown) => boolean,
    private readonly onePhase = false,
  ) {}

  get registry(): Registry {
    return fixtureOf(this.cluster)?.registry(this.databases) ?? this.databases;
  }

  /** Calls `then` with the transaction to join, if one is `given`. Otherwise, it must not run inside another one. */
  withOuter<R>(given: Transaction | undefined, then: (outer?: State) => Promise<R>, asked?: State): Promise<R> {
    if (given !== undefined) {
      if (!given?.state) return Promise.reject(new TypeError("`transaction` is none of `transact`"));
      return given.state.reported(then(given.state));
    }
    const outer = scopes().find(({ state }) => {
      const isOver = state.isForeign && state.phase === "open" && !(state as State).running.length;
      return !isOver && this.cluster.isSame(state.cluster) !== false;
    })?.state as State | undefined;
    if (!outer) return then();
    const again = () => this.withOuter(given, then, outer);
    // If that is committing, its outcome comes first.
    if (outer.phase === "committing" && outer.decision) return outer.decision.catch(ignore).then(again);
    // If the clusters do not tell, they count as one, so that the work cannot commit alone.
    if (outer !== asked && !this.cluster.isSame(outer.cluster)) return outer.reported(this.identify(outer).then(again));
    // A saga's call promises no atomicity. Any other context may be that of another request.
    return outer.step?.isCall ? then() : outer.reported(Promise.reject(outer.refuse(NOT_PASSED)));
  }

  /** Other addresses may be other names of the same replicas. Until that is known, `outer` must not commit. */
  private async identify(outer: State): Promise<void> {
    outer.running.push(NESTED);
    try {
      await Promise.all([this.cluster, outer.cluster].map((cluster) => cluster.identify()));
    } catch (error) {
      outer.failed(NESTED, error);
      throw error;
    } finally {
      outer.leave(NESTED);
    }
  }

  run<R>(work: (transaction: Transaction) => R, options: TransactOptions, patience: number) {
    return this.withOuter(options?.transaction, (outer) => {
      if (!outer) return this.retried(work, options, patience);
      // A client without databases of its own works with those of the transaction that it is given.
      return nested(outer, { ...options.transaction?.registry, ...this.registry }, work, options);
    });
  }

  private async retried<R>(
    work: (transaction: Transaction) => R,
    options: TransactOptions,
    patience: number,
  ): Promise<Awaited<R>> {
    check(work, options);
    const { cluster } = this;
    const { signal } = options;
    const until = performance.now() + patience;
    const backoff = new Backoff();
    const given = options.firstAttempt;
    // The id of a one-phase commit says nothing to the cluster.
    let first = given === undefined || parseOnePhaseId(given) ? undefined : checkedId(given);
    let mayUseOnePhase = this.onePhase && !first && !fixtureOf(cluster)?.isEnclosing;
    // A caller that retries by itself does not say why, and its PREPAREs may be slow.
    let isPrompt = first === undefined;
    let reserved: readonly string[] = [...(options.databases ?? [])].sort();
    const saves: State["saves"] = new Map();
    const turns = new Turns(cluster, work);
    for (;;) {
      let state: State | undefined;
      const hasTurn = turns.isDue() && !waitingAround();
      if (hasTurn) await turns.take(until, signal);
      try {
        const id = mayUseOnePhase ? cluster.guessId() : (cluster.localId() ?? (await cluster.fetchId(signal)));
        // The first id may be from a clock that was ahead. With it, the work would lose every conflict.
        if (this.onePhase && first && millisOf(id) < millisOf(first)) first = id;
        state = new State(cluster, id, (first ??= id));
        if (mayUseOnePhase) state.onePhase = new OnePhase(state);
        state.isPrompt = isPrompt;
        state.saves = saves;
        state.holdings.reserved = reserved;
        state.holdings.isRetried = performance.now() < until;
        if (patience >= 0) state.patience = until - performance.now();
        for (const name of options.databases ?? []) state.required.add(name);
        // The application's hooks may need a turn themselves.
        if (hasTurn) state.hooks.push(() => turns.end());
        return await runAttempt(state, this.registry, work, signal);
      } catch (error) {
        turns.end();
        const entered = state?.blockedAt(error);
        if (entered) turns.noteBlocked(entered, Object.keys(this.registry));
        if (state?.wasTooSlow) isPrompt = false;
        if (state?.isIdRead) mayUseOnePhase = false;
        reserved = state?.holdings.toReserve() ?? reserved;
        if ((state && state.phase !== "aborted") || state?.leak || isFinal(error) || signal?.aborted) throw error;
        if (!isTransient(error) && this.retryOn?.(error) !== true) throw error;
        const down = awaited(error);
        do {
          if (performance.now() > until) throw error;
          await backoff.pause(signal);
        } while (down.length && !(await cluster.isBack(down, signal)));
        cluster.warn(`retrying the work: ${shown(error).replace(/\s+/g, " ")}`);
      }
    }
  }
}

function check(work: unknown, options: TransactOptions): void {
  checkFunction(work);
  checkOptions(options, "signal", "firstAttempt", "transaction", "databases");
  if (options.databases !== undefined && !Array.isArray(options.databases)) {
    throw new TypeError("`databases` is an array of names");
  }
  options.databases?.forEach(checkName);
  options.signal?.throwIfAborted();
}

async function nested<R>(
  state: State,
  registry: Registry,
  work: (transaction: Transaction) => R,
  options: TransactOptions,
): Promise<Awaited<R>> {
  state.require(NESTED, () => check(work, options));
  for (const name of options.databases ?? []) state.required.add(name);
  state.running.push(NESTED);
  try {
    return await abortable(finished(work, new Transaction(state, registry)), options.signal);
  } catch (error) {
    state.failed(NESTED, error);
    throw error;
  } finally {
    state.leave(NESTED);
  }
}
