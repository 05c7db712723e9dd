import { checkOptions } from "../checks";
import type { Triumvir } from "../client";
import type { Exchange } from "../cluster/exchange";
import { Terminated } from "../errors";
import type { Abortable } from "../waiting";
import { sagaPath, word, written } from "./data";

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
}

/** One saga. All calls are idempotent: after `Unknown` or an aborted `signal`, retry the call. */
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
   * `Terminated` if an operator has ended it.
   */
  async wait(options: Abortable = {}): Promise<"done" | "undone"> {
    const path = `?wait=${END_WAIT}ms`;
    for (;;) {
      const { state, cause } = await this.ask(
        { call: "describe", method: "GET", path, body: "", patience: Infinity, wait: END_WAIT },
        options,
      );
      if (state === "done" || state === "undone") return state;
      if (String(state) === "terminated") throw new Terminated(this.name, cause ?? undefined);
    }
  }

  /** Gives the wait `name` its result, even before the saga has reached it. The first signal wins. */
  async signal(name: string, value?: unknown, options: Abortable = {}): Promise<SagaDescription> {
    const path = `/signals/${word("a signal's name", name)}`;
    return this.ask({ call: "change", method: "POST", path, body: written("the signal", value) }, options);
  }

  /** Undoes the saga, unless it has passed its pivot. */
  cancel(options: Abortable = {}): Promise<SagaDescription> {
    return this.ask({ call: "change", method: "POST", path: "/cancel", body: "{}" }, options);
  }

  private async ask(exchange: Exchange, options: Abortable): Promise<SagaDescription> {
    checkOptions(options, "signal");
    const path = sagaPath(this.name) + exchange.path;
    return (await this.client.cluster.ask({ ...exchange, ...options, path })) as unknown as SagaDescription;
  }
}
