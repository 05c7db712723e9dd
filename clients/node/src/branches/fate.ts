import type { Cluster } from "../cluster/cluster.js";
import { AlreadyDone, NotPrepared, shown } from "../common/errors.js";
import type { Key } from "../common/receiving.js";
import { ignore } from "../common/waiting.js";

const ENDED =
  "the transaction has ended, so this work cannot be part of it: await it inside the transaction. " +
  "For separate work, use `independent`";

/** What a branch knows about the step of a saga for which it works. */
export interface StepLimits {
  millis: number;
  isCall: boolean;
  /** The one database of a local step. */
  database?: string;
  /** Whether a participant of that name, if there is one, says where the connections must lead. */
  checksDatabase?: boolean;
}

/** What the attempts have saved of one object. */
export interface Save {
  /** The id of the last attempt that has tried. */
  attempt: string;
  /** A copy of the values in the first save. */
  values: unknown;
  /** What the object replaces when it is reloaded. */
  origin?: object;
  /** The fields that Sequelize believes to be stored. */
  stored: Set<string>;
}

/** The id for the program and for logs. */
export function shownId({ id, onePhaseId }: Fate): string {
  return onePhaseId ?? id;
}

/** Whether a transaction can still commit, and why not. Its branches know no more of it. */
export class Fate {
  phase: "open" | "committing" | "committed" | "aborted" | "unknown" = "open";
  /** Whether another service commits it. */
  isForeign = false;
  /** The objects of ORMs that it has saved, and the attempts before it. */
  saves = new Map<object, Save>();
  once?: { participant: string; key: Key };
  /** Settles when the phase is no longer `committing`. */
  decision?: Promise<void>;
  /** If it is an attempt at a step of a saga. */
  step?: StepLimits;
  /** Is set unless it is known to go through the cluster. */
  onePhase?: object;
  /** If it commits in one phase, this replaces `id` for the program and in logs. The cluster would call `id` aborted. */
  onePhaseId?: string;
  /** Why work may have been committed outside of it. */
  leak?: string;
  /** Whether a signal or a step's timeout has stopped it. Then nobody waits for running statements. */
  isCancelled = false;
  /** A conflict in a database, after which the work is retried whatever error it ends with. */
  conflict?: string;
  /** The databases at which it has got a connection. */
  readonly opened = new Set<string>();
  /** For how many milliseconds it waits for the first of them. Default: the client's patience. */
  patience?: number;
  /** Whether it has given up waiting for a connection. */
  hasStarved = false;
  /** Where it has last waited in vain for a lock or a connection. */
  waitedAt?: string;
  private failure?: { what: string; cause: unknown };
  protected stopped?: { reason: unknown };
  private readonly waiting: ((reason: unknown) => void)[] = [];
  private controller?: AbortController;

  constructor(
    readonly cluster: Cluster,
    readonly id: string,
  ) {}

  get signal(): AbortSignal {
    this.controller ??= new AbortController();
    if (this.stopped) this.controller.abort(this.stopped.reason);
    return this.controller.signal;
  }

  /** From now on, it cannot commit. */
  doom(what: string, cause?: unknown): void {
    this.failure ??= { what, cause };
  }

  /** Dooms it, and asks for a retry. */
  lose(conflict: string, cause: unknown): void {
    this.conflict ??= conflict;
    this.doom(conflict, cause);
  }

  /** Dooms it, and returns the error for the code that has made the mistake. */
  refuse(mistake: string): NotPrepared {
    this.doom(mistake);
    if (this.phase !== "open" && this.phase !== "aborted") {
      const name = this.onePhase && !this.onePhaseId ? "a transaction" : `transaction ${shownId(this)}`;
      this.cluster.warn(`${name} is ${this.phase} without work that came too late: ${mistake}`);
    }
    return new NotPrepared(mistake);
  }

  /** The work has failed. Its blocks stop waiting, and roll back. */
  stop(reason: unknown): void {
    if (this.phase !== "open") return;
    this.phase = "aborted";
    this.stopped = { reason };
    this.waiting.forEach((reject) => reject(reason));
    this.controller?.abort(reason);
  }

  cancel(reason: unknown): void {
    this.isCancelled = true;
    this.stop(reason);
  }

  /** Aborts only the signal, so that the work can end by itself. */
  askToStop(reason: unknown): void {
    (this.controller ??= new AbortController()).abort(reason);
  }

  /** Waits for `promise`, but not beyond `stop`. */
  race<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      promise.then(resolve, reject);
      if (this.stopped) reject(this.stopped.reason);
      else this.waiting.push(reject);
    });
  }

  /** If `transact` reports the failure, a forgotten `await` need not end the process with an unhandled rejection. */
  reported<T>(promise: Promise<T>): Promise<T> {
    if (!this.isForeign && (this.phase === "open" || this.phase === "aborted")) promise.catch(ignore);
    return promise;
  }

  checkOpen(): void {
    if (this.phase !== "open") throw this.refuse(ENDED);
  }

  checkWhole(): void {
    if (!this.failure) return;
    const { what, cause } = this.failure;
    if (cause instanceof AlreadyDone && this.once?.key.join(" ") === `${cause.consumer} ${cause.id}`) throw cause;
    throw new NotPrepared(`${this.isForeign ? "the transaction must not commit" : "nothing is committed"}: ${what}`, {
      cause,
    });
  }

  /** Runs something that the transaction cannot commit without. */
  require<R>(what: string, work: () => R): R {
    try {
      this.checkOpen();
      return work();
    } catch (error) {
      this.failed(what, error);
      throw error;
    }
  }

  failed(what: string, error: unknown): void {
    this.doom(`${what} has failed with ${shown(error)}, and the program went on`, error);
  }
}
