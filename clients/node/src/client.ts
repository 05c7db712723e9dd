import type { Native } from "./branches/driver.js";
import { around, independently } from "./branches/scopes.js";
import { Cluster } from "./cluster/cluster.js";
import type { Logger, Outcome } from "./cluster/exchange.js";
import { checkedId, checkFunction, checkName, checkOptions } from "./common/checks.js";
import { shown } from "./common/errors.js";
import { shareClasses } from "./common/shared.js";
import { type Abortable, abortable, onAbort } from "./common/waiting.js";
import type { Databases } from "./drivers/handles.js";
import { CommitMarker } from "./markers/commit.js";
import { parseOnePhaseId } from "./markers/keys.js";
import { sideAt } from "./markers/upkeep.js";
import { Saga } from "./saga.js";
import { LIMITS, type SagaOptions } from "./sagas/plan.js";
import { checkRegistered, type Registry } from "./transaction/holdings.js";
import { Runner, type TransactOptions } from "./transaction/runner.js";
import { State } from "./transaction/state.js";
import { Transaction } from "./transaction/transaction.js";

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
  /**
   * Lets a transaction that writes to only one registered database commit there in one phase, without the cluster. It
   * needs the table `triumvir_commit`, which the package creates. Default: `false`.
   */
  onePhase?: boolean;
}

/** A client of a cluster. The whole program can share it. It connects when it is first used. */
export class Triumvir<D = Databases> {
  /** @internal */
  readonly runner: Runner;

  constructor(options: Options<D> = {}) {
    if (Object.hasOwn(Object(options), "strict")) throw new TypeError("delete the option `strict`: every client is strict");
    checkOptions(options, "databases", "replicas", "credentials", "tokenFile", "patience", "retryOn", "logger", "onePhase");
    if (options.retryOn) checkFunction(options.retryOn);
    const { onePhase = false } = options;
    if (typeof onePhase !== "boolean") throw new TypeError(`onePhase is true or false: ${shown(onePhase)}`);
    const registry = checkedRegistry(options.databases ?? {});
    this.runner = new Runner(new Cluster(options), registry, options.retryOn, onePhase);
  }

  /** @internal */
  get cluster(): Cluster {
    return this.runner.cluster;
  }

  /**
   * Calls `work`, commits what it has done everywhere or nowhere, and returns its result. After a transient failure, it
   * calls `work` again. Only one call commits. With the option `transaction`, the work joins that one.
   */
  transact<R>(work: (transaction: Transaction<D>) => R, options: TransactOptions = {}): Promise<Awaited<R>> {
    return this.runner.run(work, options, this.cluster.patience);
  }

  /** Calls `work` and commits as `transact` does, but makes only one attempt. */
  begin<R>(work: (transaction: Transaction<D>) => R, options: TransactOptions = {}): Promise<Awaited<R>> {
    return this.runner.run(work, options, -Infinity);
  }

  /** Runs `work` outside the transaction around it. Its queries and transactions commit by themselves. */
  independent<R>(work: () => R): Promise<Awaited<R>> {
    const result = independently(async (): Promise<Awaited<R>> => await work());
    return (around() as State | undefined)?.holdings.watch(result) ?? result;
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
      at: async (...args: [Native, Native, Native?]) => {
        signal?.throwIfAborted();
        const end = new Transaction(state, this.runner.registry).at(...args);
        return end.finally(onAbort(signal, () => state.cancel(signal?.reason)));
      },
    } as Pick<Transaction<D>, "id" | "at">;
  }

  /**
   * Aborts a transaction unless it is committed, and returns its outcome. The named `participants` roll back their
   * prepared work at once. The cluster forgets an outcome after an hour, and then answers `expired`. For the id of
   * a one-phase commit, `DATABASE/KEY`, it asks that registered database, and not the cluster.
   */
  async abort(id: string, participants: readonly string[] = [], options: Abortable = {}): Promise<Outcome> {
    checkOptions(options, "signal");
    const direct = parseOnePhaseId(id);
    if (!direct) return this.cluster.abort(checkedId(id), participants, options);
    const [{ cluster, databases }, { name, key }, { signal }] = [this.runner, direct, options];
    checkRegistered(databases, name);
    signal?.throwIfAborted();
    return abortable(new CommitMarker(sideAt(cluster, name, databases[name]), key).settle(cluster.patience, signal), signal);
  }

  /** Declares a kind of sagas. */
  saga<Input = unknown>(kind: string, options: SagaOptions = {}): Saga<Input, D> {
    checkOptions(options, "version", "within", "history", ...LIMITS);
    return new Saga(this, kind, options);
  }

  /** Closes the connections to the cluster. Idle ones do not keep the process alive. */
  close(): void {
    this.cluster.close();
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
