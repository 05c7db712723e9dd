import type { Cluster } from "./cluster/cluster";
import type { Save } from "./drivers/objects";
import { AlreadyDone, NotPrepared, shown } from "./errors";
import { Holdings } from "./holdings";
import type { Key } from "./receiving";
import type { Next } from "./sagas/claims";
import type { Signal } from "./sagas/signals";
import type { Written } from "./values";
import { ignore } from "./waiting";

const ENDED =
  "the transaction has ended, so this work cannot be part of it: await it inside the transaction. " +
  "For separate work, use `independent`";

/** What makes a transaction an attempt at a step of a saga. */
interface OfStep {
  millis: number;
  isCall: boolean;
  /** The one database of a local step. */
  database?: string;
  /** Only a cluster that grants leases knows `next`, `fatal` and `traceback`. */
  isLeased: boolean;
  failures: number;
  /** Only a cluster that counts visits knows `later`. */
  visit?: number | null;
  /** Why the cluster has refused the commit request as malformed. */
  malformed?: string;
  /** The claim that goes with the commit, unless the worker wants no more. */
  next(): Next | undefined;
  /** Whether a heartbeat has told the call that its worker is stopping. */
  isHandedBack?: boolean;
  /** The JSON of the latest progress that the call has given to a heartbeat. */
  progress?: string;
  /** Sends the progress of a heartbeat that was dropped. */
  beforeAbort?(): Promise<void>;
}

/** What a transaction has done so far, and whether it can still commit. Nested calls share it. */
export class State {
  phase: "open" | "committing" | "committed" | "aborted" | "unknown" = "open";
  readonly parts = new Map<string, Written>();
  results: Record<string, unknown> = {};
  /** Whether another service commits it. */
  isForeign = false;
  /** The blocks and nested calls that have not ended. */
  readonly running: string[] = [];
  /** The ends of the blocks. */
  readonly blocks: Promise<unknown>[] = [];
  readonly holdings = new Holdings(this);
  /** The databases that the work must enter. */
  readonly required = new Set<string>();
  /** Whether the branches of registered databases say that the commit request follows at once. */
  isPrompt = true;
  /** Whether the cluster has aborted it because that request came too late. */
  wasTooSlow = false;
  readonly visited = new Set<string>();
  /** Where this process has prepared work, or has tried to. */
  readonly prepared: string[] = [];
  readonly hooks: (() => unknown)[] = [];
  /** The sagas that it starts. They are sent before the commit request. */
  readonly starts: { name: string; input: string }[] = [];
  /** The signals that arrive with it. They are sent after the starts. */
  readonly signals: Signal[] = [];
  /** Settles when the signals that a step has sent at their calls are answered. */
  sending?: Promise<unknown>;
  /** How many parts, hooks, starts, signals and children were added. A savepoint cannot take them back. */
  additions = 0;
  /** The objects of ORMs that it has saved, and the attempts before it. */
  saves = new Map<object, Save>();
  once?: { participant: string; key: Key };
  /** Settles when the phase is no longer `committing`. */
  decision?: Promise<void>;
  /** Whether a saga may wait for its outcome. */
  mayBeBound = false;
  /** If it is an attempt at a step of a saga. */
  step?: OfStep;
  /** For `step` in the commit request: the JSON of the result, or `>` and the whole object. */
  result?: string;
  /** Why work may have been committed outside of it. */
  leak?: string;
  /** Whether a signal or a step's timeout has stopped it. Then nobody waits for running statements. */
  isCancelled = false;
  /** Whether a heartbeat has found that its saga is to be undone. */
  isRecalled = false;
  /** A conflict in a database, after which the work is retried whatever error it ends with. */
  conflict?: string;
  private failure?: { what: string; cause: unknown };
  private stopped?: { reason: unknown };
  private readonly waiting: ((reason: unknown) => void)[] = [];
  private controller?: AbortController;

  constructor(
    readonly cluster: Cluster,
    readonly id: string,
    readonly firstAttempt = id,
  ) {}

  get signal(): AbortSignal {
    this.controller ??= new AbortController();
    if (this.stopped) this.controller.abort(this.stopped.reason);
    return this.controller.signal;
  }

  /** The participants where the application has prepared work, also in other services. */
  preparedParts(): string[] {
    return [...this.parts].filter(([, part]) => part.prepared).map(([name]) => name);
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
      this.cluster.warn(`transaction ${this.id} is ${this.phase} without work that came too late: ${mistake}`);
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

  /** Only asks the function of a call to stop, because its compensation must not run beside it. */
  recall(reason: unknown): void {
    this.isRecalled = true;
    (this.controller ??= new AbortController()).abort(reason);
  }

  /** Asks the function of a call to stop, so that another worker can go on. */
  handBack(reason: unknown): void {
    if (this.step) this.step.isHandedBack = true;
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

  checkOwn(method: string): void {
    if (this.isForeign) throw new TypeError(`\`${method}\` is for the service that commits: this one has only joined`);
  }

  checkNotLocal(deed: string): void {
    const database = this.step?.database;
    if (!database) return;
    throw new TypeError(
      `a local step works only at ${database}, and cannot ${deed}: use \`step\` for that. To send a message or start ` +
        "a saga from a local step, give its handle to `outbox`",
    );
  }

  checkNew(participant: string): void {
    if (participant !== this.step?.database) this.checkNotLocal(`enter ${participant}`);
    if (this.step?.isCall)
      throw new TypeError(`a saga's call has no parts: move the work at ${participant} into a step`);
    if (this.parts.has(participant) || this.visited.has(participant)) {
      throw new NotPrepared(
        `${participant} already has its part of this transaction: do all its work in one block, or register it`,
      );
    }
  }

  checkWhole(): void {
    if (!this.failure) return;
    const { what, cause } = this.failure;
    if (cause instanceof AlreadyDone && this.once?.key.join(" ") === `${cause.consumer} ${cause.id}`) throw cause;
    throw new NotPrepared(`${this.isForeign ? "the transaction must not commit" : "nothing is committed"}: ${what}`, {
      cause,
    });
  }

  /** Throws unless all of the work has ended, and has succeeded. */
  checkFinished(): void {
    if (this.stopped) throw this.stopped.reason;
    this.checkWhole();
    if (this.running.length) {
      throw new NotPrepared(`the transaction ends before ${this.running.join(" and ")}: an \`await\` is missing`);
    }
    const missing = [...this.required].filter((name) => !this.visited.has(name) && !this.parts.has(name));
    if (missing.length) {
      throw new NotPrepared(
        `nothing is committed: the transaction names ${missing.join(" and ")}, but has no block there`,
      );
    }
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

  leave(what: string): void {
    this.running.splice(this.running.indexOf(what), 1);
  }
}
