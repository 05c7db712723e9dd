import { checkFunction } from "../common/checks.js";
import { shown } from "../common/errors.js";
import type { Once } from "../common/receiving.js";
import { appended, document, parsed, type Part, writtenPart } from "../common/values.js";
import type { Databases, HandleOf } from "../drivers/handles.js";
import { enter } from "./entry.js";
import type { Registry } from "./holdings.js";
import type { State } from "./state.js";

/** An isolation level within one database. */
export type Isolation = "read committed" | "repeatable read" | "serializable";

/** The options of a block. */
export interface AtOptions {
  /** The isolation level in this database. Default: the connection's level. */
  isolation?: Isolation;
  /** An error rolls back only this block, so you may catch it. */
  savepoint?: boolean;
  /** Throws `AlreadyDone` if a committed transaction had the same consumer and message. */
  once?: Once;
  /** For PostgreSQL: LOCK statements that run before the transaction takes its snapshot. Only the first block can have it. */
  lock?: string | readonly string[];
}

/** One transaction over several databases, brokers and services. `transact` and `begin` pass it to your function. */
export class Transaction<D = Databases> {
  /**
   * The id of this attempt. With `onePhase`, reading it sends the transaction through the cluster. After a commit in one
   * phase, it is `DATABASE/KEY`.
   */
  readonly id!: string;
  /** The id of the first attempt at the same work. Reading it has the same effect as reading `id`. */
  readonly firstAttempt!: string;
  /** @internal */
  readonly state: State;
  /** @internal */
  readonly registry: Registry;

  /** @internal */
  constructor(state: State, registry: Registry) {
    this.registry = registry;
    this.state = state;
    if (state.onePhase) {
      Object.defineProperties(this, { id: { get: () => state.readId() }, firstAttempt: { get: () => state.firstAttempt } });
    } else {
      this.id = state.id;
      this.firstAttempt = state.firstAttempt;
    }
  }

  /** What the transaction does at each participant, as the cluster gets it. */
  get parts(): Record<string, Part> {
    return Object.fromEntries([...this.state.parts].map(([name, part]) => [name, parsed(document(part)) as Part]));
  }

  /** After the commit: what each participant has returned. A number that would lose digits is text. */
  get results(): Record<string, unknown> {
    return this.state.results;
  }

  /** Aborts when the work of this attempt fails or is cancelled. Pass it to your own requests. */
  get signal(): AbortSignal {
    return this.state.signal;
  }

  /**
   * Runs `work`, a *block*, with a handle for the registered database `participant`. All blocks at one database share one
   * connection, and their work is prepared when the transaction ends.
   */
  at<N extends keyof D & string, R>(
    participant: N,
    work: (handle: HandleOf<D[N]>) => R,
    options: AtOptions = {},
  ): Promise<Awaited<R>> {
    const { state } = this;
    const end = enter(state, this.registry, participant, work as (handle: unknown) => R, options);
    state.blocks.push(end);
    return state.reported(end);
  }

  /** Adds a part that the participant does itself. A second `publish`, `sql` or `operations` appends to the first. */
  add(participant: string, part: Part): void {
    const { state } = this;
    state.require(`add(${shown(participant)})`, () => {
      state.checkOwn("add");
      state.checkNotLocal("add a part");
      const written = writtenPart(participant, part);
      const earlier = state.parts.get(participant);
      const both = earlier && appended(earlier, written);
      if (!both) state.checkNew(participant);
      state.parts.set(participant, both ?? written);
      state.additions++;
    });
  }

  /**
   * Calls `hook` after the commit, and not at all otherwise. If it fails, the others still run, and `transact` rejects
   * with an error that has `triumvirId`, and `triumvirOutcome: "committed"`.
   */
  onCommit(hook: () => unknown): void {
    this.state.checkOpen();
    this.state.checkOwn("onCommit");
    checkFunction(hook);
    this.state.hooks.push(hook);
    this.state.additions++;
  }
}
