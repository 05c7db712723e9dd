import { Fate, shownId, type StepLimits } from "../branches/fate.js";
import { isCongestion } from "../branches/transient.js";
import type { Cluster } from "../cluster/cluster.js";
import type { Commit, Next, Release, Signal, Votes } from "../cluster/protocol.js";
import { NotPrepared } from "../common/errors.js";
import type { Written } from "../common/values.js";
import { Holdings } from "./holdings.js";
import type { OnePhase } from "./one-phase.js";

/** What the commit and the abort ask of the worker, if the transaction is an attempt at a step. */
export interface StepHooks extends StepLimits {
  /** The claim that goes with the commit, unless the worker wants no more. */
  next(): Next | undefined;
  /** If the attempt is a run, this ends it, and returns the JSON of the results of its earlier steps. */
  passed(): string | undefined;
  /** Sends the progress of a heartbeat that was dropped. */
  beforeAbort(): Promise<void>;
  release(error: unknown): Release;
}

/** What a transaction has collected for its commit. Nested calls share it. */
export class State extends Fate implements Commit {
  readonly parts = new Map<string, Written>();
  results: Record<string, unknown> = {};
  /** The blocks and nested calls that have not ended. */
  readonly running: string[] = [];
  /** The ends of the blocks. */
  readonly blocks: Promise<unknown>[] = [];
  readonly holdings = new Holdings(this);
  /** The databases that the work must enter. */
  readonly required = new Set<string>();
  /** Whether its branches say that the commit request follows at once. */
  isPrompt = true;
  /** Whether the cluster has aborted it because that request came too late. */
  wasTooSlow = false;
  readonly entered = new Set<string>();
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
  /** Whether a saga may wait for its outcome. */
  mayBeBound = false;
  /** Whether the program may know its id or that of its first attempt, and so may ask the cluster about it. */
  isIdRead = false;
  declare step?: StepHooks;
  declare onePhase?: OnePhase;
  /** For `step` in the commit request: the JSON of the result, or `>` and the whole object. */
  result?: string;
  votes?: Votes;
  isInDoubt = false;

  constructor(
    cluster: Cluster,
    id: string,
    private readonly first = id,
  ) {
    super(cluster, id);
  }

  /** It counts as a read of the id. */
  get firstAttempt(): string {
    const id = this.readId();
    return this.first === this.id && this.phase !== "aborted" ? id : this.first;
  }

  /** The id, for the program. */
  readId(): string {
    this.isIdRead = true;
    return shownId(this);
  }

  /** The participants where the application has prepared work, also in other services. */
  preparedParts(): string[] {
    return [...this.parts].filter(([, part]) => part.prepared).map(([name]) => name);
  }

  /** If it has failed because it was blocked: its databases, with the one where it has waited at the end. */
  blockedAt(error: unknown): string[] | undefined {
    if (this.step?.isCall || !(this.hasStarved || isCongestion(error))) return undefined;
    // A turn would need the cluster, and cannot help work in one database.
    if (this.onePhase && this.entered.size < 2) return undefined;
    return [...this.entered].filter((name) => name !== this.waitedAt).concat(this.waitedAt ?? []);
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
    if (this.parts.has(participant) || this.entered.has(participant)) {
      throw new NotPrepared(
        `${participant} already has its part of this transaction: do all its work in one part, or in one block`,
      );
    }
  }

  /** Throws unless all of the work has ended, and has succeeded. */
  checkFinished(): void {
    if (this.stopped) throw this.stopped.reason;
    this.checkWhole();
    if (this.running.length) {
      throw new NotPrepared(`the transaction ends before ${this.running.join(" and ")}: an \`await\` is missing`);
    }
    const missing = [...this.required].filter((name) => !this.entered.has(name) && !this.parts.has(name));
    if (missing.length) {
      throw new NotPrepared(
        `nothing is committed: the transaction names ${missing.join(" and ")}, but has no block there`,
      );
    }
  }

  leave(what: string): void {
    this.running.splice(this.running.indexOf(what), 1);
  }
}
