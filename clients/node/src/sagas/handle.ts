import { checkOptions } from "../checks";
import type { Triumvir } from "../client";
import { DENIED, type Exchange } from "../cluster/exchange";
import { Refused, Terminated } from "../errors";
import { type Abortable, Backoff } from "../waiting";
import { sagaPath, word, written } from "./data";
import { drawnId, signalFields, signalIn, type SignalOptions } from "./signals";

// How long one request waits for a saga's end. With the replica's own 10 seconds, it is below the timeout of a request.
const END_WAIT = 4000;

/** An attempt that has failed. */
export interface FailedAttempt {
  /** The name of its step. */
  step: string;
  /** Whether it was an attempt at the compensation. */
  undo: boolean;
  /** Which attempt at that step it was. */
  number: number;
  /** The name of its worker. */
  worker: string | null;
  /** Its id. */
  transaction: string;
  /** When it began, in milliseconds since 1970. */
  began_millis: number | null;
  /** When it ended, in milliseconds since 1970. */
  ended_millis: number;
  /** Why it has failed. */
  error: string;
  /** The stacks of the error and its causes. */
  traceback: string | null;
}

/** A signal that no wait has taken yet. */
export interface QueuedSignal {
  /** Its name. */
  name: string;
  /** Its value. */
  value: unknown;
}

/** A child, as its parent knows it. */
export interface ChildSaga {
  /** Its name, `KIND/KEY`. */
  name: string;
  /** The step that has started it. */
  step: string;
  /** The visit of that step. */
  visit: number;
  /** A `finished` child has run all its steps, but its parent may still undo it. */
  state: "running" | "finished" | "done" | "undone" | "terminated";
}

/** One event on a saga's path. */
export interface SagaEvent {
  /** The name of its step. */
  step: string;
  /** The visit of that step. */
  visit: number;
  /** What has happened: `done`, `refused`, `given-up` or `undone`. */
  kind: string;
  /** When it has happened, in milliseconds since 1970. */
  at_millis: number;
}

/** The input of a saga whose kind is the `history` of another. */
export interface SagaHistory {
  /** The name of the saga that has ended. */
  name: string;
  /** How it has ended. */
  state: "done" | "undone" | "terminated";
  /** Why it was undone or terminated. */
  cause: string | null;
  /** The name of its parent. */
  parent: string | null;
  /** When it started, in milliseconds since 1970. */
  started_millis: number;
  /** When it ended, in milliseconds since 1970. */
  ended_millis: number;
  /** Its input. */
  input: unknown;
  /** The latest result of each step. */
  results: Record<string, unknown>;
  /** Its last 100 events. */
  timeline: SagaEvent[];
}

/** Where a saga is. Of one that ended long ago, only `name` and `state` are known. */
export interface SagaDescription {
  /** The saga's name, `KIND/KEY`. */
  name: string;
  /**
   * The saga has ended if this is `done` or `undone`. A `stuck` saga needs an operator. It can also be `terminated`,
   * if an operator has ended the saga. Only `TypedDescription` has that in its type, so that older programs compile.
   */
  state: "starting" | "running" | "waiting" | "undoing" | "stuck" | "done" | "undone";
  /** The version of its list of steps. */
  version?: number | null;
  /** The name of the worker that runs its current attempt. */
  worker?: string | null;
  /** The latest attempts that have failed. */
  failed?: FailedAttempt[];
  /** The name of the current step. */
  step?: string | null;
  /** Whether the saga goes backwards, and runs its compensations. */
  undo?: boolean;
  /** Why it is undone, or will be. */
  cause?: string | null;
  /** Why it needs an operator. */
  stuck?: string | null;
  /** How many attempts at the current step have failed. */
  failures?: number;
  /** Why the last attempt at the current step has failed. */
  error?: string | null;
  /** The input that `start` was given. */
  input?: unknown;
  /** The results of the steps that are done, by their names. */
  results?: Record<string, unknown>;
  /** The values of the signals, by the names of their waits. */
  signals?: Record<string, unknown>;
  /** How many times the saga has come to the current step. */
  visit?: number | null;
  /** What a heartbeat or `Later` of this visit has stored last. */
  progress?: unknown;
  /** The name of the saga that has started this one as its child. */
  parent?: string | null;
  /** Whether it is a child that has run all its steps, and waits until its parent can no longer undo it. */
  finished?: boolean;
  /** The signals in its queue, the oldest first. */
  queued?: QueuedSignal[];
  /** Its children, in the order of their start. */
  children?: ChildSaga[];
  /** Its latest events. */
  timeline?: SagaEvent[];
}

/** One saga. After `Unknown` or an aborted `signal`, retry the call. A signal that queues then needs its own `id`. */
export class SagaHandle {
  constructor(
    private readonly client: Triumvir,
    /** The saga's name, `KIND/KEY`. */
    readonly name: string,
  ) {}

  /** Returns where the saga is now. */
  describe(options: Abortable = {}): Promise<SagaDescription> {
    return this.ask({ call: "describe", method: "GET", path: "", body: "" }, options);
  }

  /**
   * Waits for the saga's end, also through an outage of the cluster. A stuck saga has not ended. Rejects with
   * `Terminated` if an operator has ended it. Once the cluster has answered, the wait also outlasts an expired token or
   * a revocation.
   */
  async wait(options: Abortable = {}): Promise<"done" | "undone"> {
    const path = `?wait=${END_WAIT}ms`;
    const exchange: Exchange = { call: "describe", method: "GET", path, body: "", patience: Infinity, wait: END_WAIT };
    let backoff: Backoff | undefined;
    for (let wasAccepted = false; ; wasAccepted = true) {
      const saga = await this.ask(exchange, options).catch((error) => {
        if (!(wasAccepted && error instanceof Refused && error.code === DENIED)) throw error;
        if (!backoff) this.client.own.warn(`the wait for ${this.name} goes on, and needs new credentials: ${error}`);
        return (backoff ??= new Backoff()).pause(options.signal);
      });
      if (!saga) continue;
      const { state, cause } = saga;
      backoff = undefined;
      if (state === "done" || state === "undone") return state;
      if (String(state) === "terminated") throw new Terminated(this.name, cause ?? undefined);
    }
  }

  /**
   * Sends a signal at once, even before the saga has reached its wait. For a plain wait, the first signal wins. Those for
   * a wait with `signals` queue, so pass the same `id` if you retry the call.
   */
  signal(name: string, value?: unknown, options?: Omit<SignalOptions, "transaction">): Promise<SagaDescription>;
  /**
   * With the option `transaction`, the signal arrives if and only if that commits. If that is a step, and the saga does
   * not take the signal, the step can catch `Refused` and still commit.
   */
  signal(name: string, value: unknown, options: SignalOptions): Promise<void>;
  signal(name: string, value?: unknown, options: SignalOptions = {}): Promise<SagaDescription | void> {
    if (!options?.transaction) return this.signalNow(name, value, options);
    const checked = () => {
      checkOptions(options, "signal", "id", "transaction");
      return { saga: this.name, fields: signalFields(name, value, drawnId(options.id)) };
    };
    return signalIn(this.client, options.transaction, checked, options.signal);
  }

  /** Undoes the saga, unless it has passed its pivot. */
  cancel(options: Abortable = {}): Promise<SagaDescription> {
    // A second request could undo the successor.
    return this.ask({ call: "change", method: "POST", path: "/cancel", body: "{}", isAlone: true }, options);
  }

  private async signalNow(name: string, value: unknown, options: SignalOptions): Promise<SagaDescription> {
    checkOptions(options, "signal", "id", "transaction");
    const path = `/signals/${word("a signal's name", name)}?id=${encodeURIComponent(drawnId(options.id))}`;
    const body = written("the signal", value);
    return this.ask({ call: "change", method: "POST", path, body }, { signal: options.signal });
  }

  private async ask(exchange: Exchange, options: Abortable): Promise<SagaDescription> {
    checkOptions(options, "signal");
    const path = sagaPath(this.name) + exchange.path;
    return (await this.client.cluster.ask({ ...exchange, ...options, path })) as unknown as SagaDescription;
  }
}
