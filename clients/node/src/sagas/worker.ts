// How a worker gets its attempts, runs them, and stops.

import { attempt } from "../attempt";
import { checkedId, finished } from "../checks";
import type { Cluster } from "../cluster/cluster";
import { shown, Unavailable } from "../errors";
import { State } from "../state";
import type { Transaction } from "../transaction";
import { Backoff, ignore } from "../waiting";
import { keyOf, written } from "./data";
import { isDeliberate } from "./release";

// A worker that stops awaits the answer to its claim: a lost attempt would hold its saga until its timeout.
const CLAIM_WAIT = "1000ms";
const WARN_EVERY = 30_000;

/** An attempt at a call of an ordinary API. Send `key` to that API as the idempotency key. */
export interface Call<Input = unknown> {
  /** The saga's name, `KIND/KEY`. */
  readonly saga: string;
  /** The key that `start` was given, as text. */
  readonly sagaKey: string;
  /** The input that `start` was given. */
  readonly input: Input;
  /** The idempotency key: the same for all attempts at this step, and another for its compensation. */
  readonly key: string;
  /** How many attempts at this step have failed before. */
  readonly failures: number;
  /** Aborts when the attempt's time has passed. */
  readonly signal: AbortSignal;
  /**
   * Returns what an earlier step has returned, or the signal of a wait. A saga that is older than that step has no such
   * result: then it returns `otherwise`, or throws a `RangeError` if you pass none.
   */
  resultOf<R = unknown>(step: string, ...otherwise: [R?]): R;
}

/** An attempt at a step: a transaction whose commit also moves the saga. */
export type Step<Input = unknown> = Transaction & Call<Input>;

/** The options of a worker. */
export interface WorkOptions {
  /** How many steps run at once. Default: 8. */
  concurrency?: number;
  /** Stops the worker. `work` resolves when the running steps have ended. */
  signal?: AbortSignal;
}

export interface Code {
  isCall: boolean;
  run(step: Step): unknown;
  undo?(step: Step): unknown;
}

interface Claim extends Pick<Call, "saga" | "input" | "key" | "failures"> {
  id: string;
  step: string;
  undo: boolean;
  results: Record<string, unknown>;
  timeout_millis: number;
}

export class Worker {
  private wasAccepted = false;
  private refusal?: unknown;
  private warned = -Infinity;

  constructor(
    private readonly cluster: Cluster,
    private readonly kind: string,
    private readonly plan: string,
    private readonly code: ReadonlyMap<string, Code>,
  ) {}

  async run({ concurrency = 8, signal }: WorkOptions): Promise<void> {
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new TypeError(`concurrency is an integer above 0: ${shown(concurrency)}`);
    }
    await Promise.all(Array.from({ length: concurrency }, () => this.serve(signal)));
    if (this.refusal) throw this.refusal;
  }

  private async serve(signal?: AbortSignal): Promise<void> {
    const path = `/v1/claims/${this.kind}?wait=${CLAIM_WAIT}`;
    let backoff = new Backoff();
    while (!signal?.aborted && !this.refusal) {
      try {
        // It asks only one replica: between two tries, it must see that it is to stop.
        const answer = await this.cluster.ask({ call: "claim", method: "POST", path, body: this.plan, patience: 0 });
        this.wasAccepted = true;
        backoff = new Backoff();
        if (answer.id) await this.perform(answer as unknown as Claim);
      } catch (error) {
        this.note(error);
        await backoff.pause(signal).catch(ignore);
      }
    }
  }

  private note(error: unknown): void {
    if (!this.wasAccepted && !(error instanceof Unavailable)) this.refusal = error;
    else if (performance.now() - this.warned >= WARN_EVERY) {
      this.warned = performance.now();
      this.cluster.warn(`the worker for ${this.kind} retries its claim: ${shown(error)}`);
    }
  }

  private async perform(claim: Claim): Promise<void> {
    const what = `${claim.saga}: ${claim.undo ? "the compensation of " : ""}${claim.step}`;
    const code = this.code.get(claim.step);
    const run = claim.undo ? code?.undo : code?.run;
    if (!code || !run) throw new Error(`${what} is not declared`);
    const state = new State(this.cluster, checkedId(claim.id));
    state.step = { millis: Number(claim.timeout_millis), isCall: code.isCall };
    state.mayBeBound = true;
    const timer = setTimeout(() => state.cancel(new Error("the attempt's time has passed")), state.step.millis);
    try {
      await attempt(state, async (transaction) => {
        const result = await finished(run, Object.assign(transaction, contextOf(claim)));
        state.result = written("the step's result", claim.undo ? null : result);
      });
    } catch (error) {
      if (!isDeliberate(error)) this.cluster.warn(`${what} is ${state.phase}: ${Object(error).stack ?? shown(error)}`);
    } finally {
      clearTimeout(timer);
    }
  }
}

function contextOf({ saga, input, key, failures, results }: Claim): Omit<Call, "signal"> {
  function resultOf<R>(step: string, ...otherwise: [R?]): R {
    if (Object.hasOwn(results, step)) return results[step] as R;
    if (otherwise.length) return otherwise[0] as R;
    throw new RangeError(`${saga} has no result of ${shown(step)}, only of [${Object.keys(results).join(", ")}]`);
  }
  return { saga, sagaKey: keyOf(saga), input, key, failures, resultOf };
}
