import { attempt } from "./attempt";
import { checkedId, checkFunction, checkOptions, finished } from "./checks";
import { Cluster } from "./cluster/cluster";
import type { Logger, Outcome } from "./cluster/exchange";
import { outside, scopes } from "./context";
import { shown } from "./errors";
import { awaited, isFinal, isTransient } from "./retries";
import { Saga } from "./sagas/saga";
import { State } from "./state";
import { Transaction } from "./transaction";
import { type Abortable, abortable, Backoff, ignore, onAbort } from "./waiting";

/** The settings of a client. */
export interface Options {
  /**
   * The HTTP addresses of all replicas, as `HOST:PORT`, in an array or separated by commas. Default: the environment
   * variable `TRIUMVIR_REPLICAS`, or else the addresses of `triumvir dev`.
   */
  replicas?: readonly string[] | string;
  /** For mTLS: the directory with `ca.crt`, `tls.crt` and `tls.key`. Default: `TRIUMVIR_CREDENTIALS`. */
  credentials?: string;
  /** For how many milliseconds the work, and each request to the cluster, is retried. Default: 60,000. */
  patience?: number;
  /** Returns `true` for further errors after which `transact` retries the work. */
  retryOn?: (error: unknown) => boolean;
  /** Receives a warning whenever something is retried. Default: `console`. */
  logger?: Logger;
}

/** The options of `transact` and `begin`. */
export interface TransactOptions {
  /** Aborts the transaction. The call rejects with the signal's reason only if nothing is committed. */
  signal?: AbortSignal;
  /** If you retry the work yourself: the `firstAttempt` of the failed transaction. Older work wins a conflict. */
  firstAttempt?: string;
}

/** A client of a cluster. The whole program can share it. It connects when it is first used. */
export class Triumvir {
  /** @internal The fake's cluster. */
  static substitute?: Cluster;
  private readonly own: Cluster;
  private readonly retryOn: Options["retryOn"];

  constructor(options: Options = {}) {
    checkOptions(options, "replicas", "credentials", "patience", "retryOn", "logger");
    if (options.retryOn) checkFunction(options.retryOn);
    this.own = new Cluster(options);
    this.retryOn = options.retryOn;
  }

  /** @internal */
  get cluster(): Cluster {
    return Triumvir.substitute ?? this.own;
  }

  /**
   * Calls `work`, commits what it has done everywhere or nowhere, and returns its result. After a transient failure, it
   * calls `work` again. Only one call commits. Inside another transaction, the work joins that one.
   */
  transact<R>(work: (transaction: Transaction) => R, options: TransactOptions = {}): Promise<Awaited<R>> {
    return this.run(work, options, this.own.patience);
  }

  /** Calls `work` and commits as `transact` does, but makes only one attempt. */
  begin<R>(work: (transaction: Transaction) => R, options: TransactOptions = {}): Promise<Awaited<R>> {
    return this.run(work, options, -Infinity);
  }

  /** Runs `work` outside the transaction around it. Its queries and transactions commit by themselves. */
  independent<R>(work: () => R): Promise<Awaited<R>> {
    return outside(async (): Promise<Awaited<R>> => await work());
  }

  /**
   * Returns the transaction of another service, so that this service can work in its own database with `at`. The other
   * service calls `add(participant, { prepared: true })`, sends the id, and commits.
   */
  join(id: unknown, options: Abortable = {}): Pick<Transaction, "id" | "at"> {
    checkOptions(options, "signal");
    const state = new State(this.cluster, checkedId(id));
    state.isForeign = true;
    const { signal } = options;
    return {
      id: state.id,
      async at(...args) {
        signal?.throwIfAborted();
        return new Transaction(state).at(...args).finally(onAbort(signal, () => state.cancel(signal?.reason)));
      },
    } as Pick<Transaction, "id" | "at">;
  }

  /**
   * Aborts a transaction unless it is committed, and returns its outcome. The named `participants` roll back their
   * prepared work at once. The cluster forgets an outcome after an hour, and then answers `expired`.
   */
  async abort(id: string, participants: readonly string[] = [], options: Abortable = {}): Promise<Outcome> {
    checkOptions(options, "signal");
    return this.cluster.abort(checkedId(id), participants, options);
  }

  /**
   * Declares a kind of sagas. With `within`, a saga is undone unless it passes its pivot within so many milliseconds.
   */
  saga<Input = unknown>(kind: string, options: { within?: number } = {}): Saga<Input> {
    checkOptions(options, "within");
    return new Saga(this, kind, options.within);
  }

  /** Closes the connections to the cluster. Idle ones do not keep the process alive. */
  close(): void {
    this.own.close();
  }

  /** @internal Calls `then` with the transaction to join. If that is committing, its outcome comes first. */
  withOuter<R>(then: (outer?: State) => Promise<R>): Promise<R> {
    const outer = scopes().find(({ state }) => {
      const isOver = state.isForeign && state.phase === "open" && !state.running.length;
      return !isOver && state.cluster.replicas.overlap(this.cluster.replicas);
    })?.state;
    if (outer?.phase !== "committing" || !outer.decision) return outer ? outer.reported(then(outer)) : then();
    return outer.decision.catch(ignore).then(() => this.withOuter(then));
  }

  private run<R>(work: (transaction: Transaction) => R, options: TransactOptions, patience: number) {
    return this.withOuter((outer) => (outer ? nested(outer, work, options) : this.retried(work, options, patience)));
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
    let first = options.firstAttempt === undefined ? undefined : checkedId(options.firstAttempt);
    for (;;) {
      let state: State | undefined;
      try {
        state = new State(cluster, cluster.localId() ?? (await cluster.fetchId(signal)), first);
        first = state.firstAttempt;
        return await attempt(state, work, signal);
      } catch (error) {
        if ((state && state.phase !== "aborted") || state?.leak || isFinal(error) || signal?.aborted) throw error;
        if (!isTransient(error) && this.retryOn?.(error) !== true) throw error;
        const down = awaited(error);
        do {
          if (performance.now() > until) throw error;
          await backoff.pause(signal);
        } while (down.length && !(await cluster.isBack(down, signal)));
        this.own.warn(`retrying the work: ${shown(error)}`);
      }
    }
  }
}

function check(work: unknown, options: TransactOptions): void {
  checkFunction(work);
  checkOptions(options, "signal", "firstAttempt");
  options.signal?.throwIfAborted();
}

async function nested<R>(
  state: State,
  work: (transaction: Transaction) => R,
  options: TransactOptions,
): Promise<Awaited<R>> {
  const what = "a nested transaction";
  state.require(what, () => check(work, options));
  state.running.push(what);
  try {
    return await abortable(finished(work, new Transaction(state)), options.signal);
  } catch (error) {
    state.failed(what, error);
    throw error;
  } finally {
    state.leave(what);
  }
}
