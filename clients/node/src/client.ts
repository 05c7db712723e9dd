import { attempt } from "./attempt";
import { checkedId, checkFunction, checkName, checkOptions, finished } from "./checks";
import { Cluster } from "./cluster/cluster";
import type { Logger, Outcome } from "./cluster/exchange";
import { around, outside, scopes } from "./context";
import type { Native } from "./drivers/driver";
import type { Databases } from "./drivers/handles";
import { shown } from "./errors";
import type { Registry } from "./holdings";
import { awaited, isFinal, isTransient } from "./retries";
import { LIMITS, type SagaOptions } from "./sagas/plan";
import { Saga } from "./sagas/saga";
import { shareClasses, shared } from "./shared";
import { State } from "./state";
import { Transaction } from "./transaction";
import { type Abortable, abortable, Backoff, ignore, onAbort } from "./waiting";

const NESTED = "a nested transaction";
const NOT_PASSED =
  "this call runs in the context of another transaction. To join that one, pass it as the option `transaction`. " +
  "For separate work, use `independent`";

/** @internal The fake's cluster, which all clients use in place of their own. */
export const substitute = shared<{ cluster?: Cluster }>("substitute", () => ({}));

/** The settings of a client. */
export interface Options<D = Databases> {
  /**
   * The application's databases, by the names of their participants: pools of pg or mysql2, objects of Prisma, TypeORM,
   * Sequelize, Drizzle, Kysely, Knex or postgres.js, or drivers.
   */
  databases?: D;
  /**
   * The HTTP addresses of all replicas, as `HOST:PORT`, in an array or separated by commas. Default: the environment
   * variable `TRIUMVIR_REPLICAS`, or else the addresses of `triumvir dev`.
   */
  replicas?: readonly string[] | string;
  /**
   * The directory with `ca.crt`, and either `tls.crt` and `tls.key` for mTLS, or a file named `token`. Default:
   * `TRIUMVIR_CREDENTIALS`.
   */
  credentials?: string;
  /**
   * A file with a token, which is sent in place of a certificate, always over TLS. Of `credentials`, only `ca.crt` is
   * used then, and without them the CAs that Node.js trusts. Default: `TRIUMVIR_TOKEN_FILE`.
   */
  tokenFile?: string;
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
  /** The transaction to join. The work then commits with that one. */
  transaction?: Transaction;
  /** The databases that the work must enter. The transaction fails if one of them has had no block. */
  databases?: readonly string[];
}

/** A client of a cluster. The whole program can share it. It connects when it is first used. */
export class Triumvir<D = Databases> {
  /** @internal */
  readonly registry: Registry;
  /** @internal It has the client's logger, also while the fake is in use. */
  readonly own: Cluster;
  private readonly retryOn: Options["retryOn"];

  constructor(options: Options<D> = {}) {
    checkOptions(options, "databases", "replicas", "credentials", "tokenFile", "patience", "retryOn", "logger");
    if (options.retryOn) checkFunction(options.retryOn);
    this.registry = checkedRegistry(options.databases ?? {});
    this.own = new Cluster(options);
    this.retryOn = options.retryOn;
  }

  /** @internal */
  get cluster(): Cluster {
    return substitute.cluster ?? this.own;
  }

  /**
   * Calls `work`, commits what it has done everywhere or nowhere, and returns its result. After a transient failure, it
   * calls `work` again. Only one call commits. With the option `transaction`, the work joins that one.
   */
  transact<R>(work: (transaction: Transaction<D>) => R, options: TransactOptions = {}): Promise<Awaited<R>> {
    return this.run(work, options, this.own.patience);
  }

  /** Calls `work` and commits as `transact` does, but makes only one attempt. */
  begin<R>(work: (transaction: Transaction<D>) => R, options: TransactOptions = {}): Promise<Awaited<R>> {
    return this.run(work, options, -Infinity);
  }

  /** Runs `work` outside the transaction around it. Its queries and transactions commit by themselves. */
  independent<R>(work: () => R): Promise<Awaited<R>> {
    const result = outside(async (): Promise<Awaited<R>> => await work());
    return around()?.holdings.watch(result) ?? result;
  }

  /**
   * Returns the transaction of another service, so that this service can work in its own database with `at`. The other
   * service calls `add(participant, { prepared: true })`, sends the id, and commits.
   */
  join(id: unknown, options: Abortable = {}): Pick<Transaction<D>, "id" | "at"> {
    checkOptions(options, "signal");
    const state = new State(this.cluster, checkedId(id));
    state.isForeign = true;
    const { signal } = options;
    return {
      id: state.id,
      at: async (...args: [Native, Native]) => {
        signal?.throwIfAborted();
        const end = new Transaction(state, this.registry).at(...args);
        return end.finally(onAbort(signal, () => state.cancel(signal?.reason)));
      },
    } as Pick<Transaction<D>, "id" | "at">;
  }

  /**
   * Aborts a transaction unless it is committed, and returns its outcome. The named `participants` roll back their
   * prepared work at once. The cluster forgets an outcome after an hour, and then answers `expired`.
   */
  async abort(id: string, participants: readonly string[] = [], options: Abortable = {}): Promise<Outcome> {
    checkOptions(options, "signal");
    return this.cluster.abort(checkedId(id), participants, options);
  }

  /** Declares a kind of sagas. */
  saga<Input = unknown>(kind: string, options: SagaOptions = {}): Saga<Input, D> {
    checkOptions(options, "version", "within", "history", ...LIMITS);
    return new Saga(this, kind, options.within, options);
  }

  /** Closes the connections to the cluster. Idle ones do not keep the process alive. */
  close(): void {
    this.own.close();
  }

  /** @internal Calls `then` with the transaction to join. If that is committing, its outcome comes first. */
  withOuter<R>(given: Transaction | undefined, then: (outer?: State) => Promise<R>, asked?: State): Promise<R> {
    if (given !== undefined) {
      if (!given?.state) return Promise.reject(new TypeError("`transaction` is none of `transact`"));
      return given.state.reported(then(given.state));
    }
    const outer = scopes().find(({ state }) => {
      const isOver = state.isForeign && state.phase === "open" && !state.running.length;
      return !isOver && this.cluster.isSame(state.cluster) !== false;
    })?.state;
    if (!outer) return then();
    const again = () => this.withOuter(given, then, outer);
    if (outer.phase === "committing" && outer.decision) return outer.decision.catch(ignore).then(again);
    // If the clusters do not tell, they count as one, so that the work cannot commit alone.
    if (outer !== asked && !this.cluster.isSame(outer.cluster)) return outer.reported(this.identify(outer).then(again));
    if (!Object.keys(this.registry).length) return outer.reported(then(outer));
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

  private run<R>(work: (transaction: Transaction) => R, options: TransactOptions, patience: number) {
    // A client without databases of its own works with those of the transaction that it is given.
    const registry = { ...options?.transaction?.registry, ...this.registry };
    return this.withOuter(options?.transaction, (outer) =>
      outer ? nested(outer, registry, work, options) : this.retried(work, options, patience),
    );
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
    // A caller that retries by itself does not say why, and its PREPAREs may be slow.
    let isPrompt = first === undefined;
    let reserved: readonly string[] = [...(options.databases ?? [])].sort();
    const saves: State["saves"] = new Map();
    for (;;) {
      let state: State | undefined;
      try {
        state = new State(cluster, cluster.localId() ?? (await cluster.fetchId(signal)), first);
        first = state.firstAttempt;
        state.isPrompt = isPrompt;
        state.saves = saves;
        state.holdings.reserved = reserved;
        state.holdings.isRetried = performance.now() < until;
        for (const name of options.databases ?? []) state.required.add(name);
        return await attempt(state, this.registry, work, signal);
      } catch (error) {
        if (state?.wasTooSlow) isPrompt = false;
        reserved = state?.holdings.toReserve() ?? reserved;
        if ((state && state.phase !== "aborted") || state?.leak || isFinal(error) || signal?.aborted) throw error;
        if (!isTransient(error) && this.retryOn?.(error) !== true) throw error;
        const down = awaited(error);
        do {
          if (performance.now() > until) throw error;
          await backoff.pause(signal);
        } while (down.length && !(await cluster.isBack(down, signal)));
        this.own.warn(`retrying the work: ${shown(error).replace(/\s+/g, " ")}`);
      }
    }
  }
}

shareClasses({ Triumvir });

function checkedRegistry(databases: Native): Registry {
  if (typeof databases !== "object" || Array.isArray(databases))
    throw new TypeError("`databases` is { name: pool, … }");
  for (const [name, database] of Object.entries(databases)) {
    checkName(name);
    if (Object(database) !== database) throw new TypeError(`databases: ${name} is no object`);
  }
  return { ...databases };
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
