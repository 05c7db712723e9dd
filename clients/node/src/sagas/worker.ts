// How a worker gets its attempts, runs them, and stops.

import { attempt } from "../attempt";
import { checkedId, finished } from "../checks";
import type { Cluster } from "../cluster/cluster";
import type { Databases } from "../drivers/handles";
import { shown, Unavailable } from "../errors";
import type { Registry } from "../holdings";
import { State } from "../state";
import type { Transaction } from "../transaction";
import { Backoff, deferred, ignore } from "../waiting";
import { keyOf, written } from "./data";
import { isDeliberate } from "./release";

// A worker that stops awaits the answer to its claim: a lost attempt would hold its saga until its timeout.
const CLAIM_WAIT = 1000;
// After so many more milliseconds without an answer, the worker also asks another replica.
const OVERDUE = 1000;
const SLOW_MAX = 1000;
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
export type Step<Input = unknown, D = Databases> = Transaction<D> & Call<Input>;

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
  /** The keys of the steps whose PREPAREs were too slow for prompt work. */
  private readonly slow = new Set<string>();
  /** For the code of each step, the databases whose pools have run dry under it. */
  private readonly reserved = new Map<unknown, readonly string[]>();

  constructor(
    private readonly cluster: Cluster,
    private readonly registry: Registry,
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
    const claims: Claim[] = [];
    const asking = new Set<Promise<unknown>>();
    let backoff = new Backoff();
    for (;;) {
      const isStopped = signal?.aborted || this.refusal;
      if (isStopped && !claims.length) await Promise.allSettled(asking);
      const claim = claims.shift();
      if (isStopped && !claim) return;
      try {
        if (claim) await this.perform(claim);
        else await this.claim(claims, asking);
        backoff = new Backoff();
      } catch (error) {
        this.note(error);
        await backoff.pause(signal).catch(ignore);
      }
    }
  }

  /** It asks only one replica, because it must see when it is to stop. An overdue answer still adds its claim. */
  private async claim(claims: Claim[], asking: Set<Promise<unknown>>): Promise<void> {
    const { cluster } = this;
    const replica = cluster.replicas.current;
    const path = `/v1/claims/${this.kind}?wait=${CLAIM_WAIT}ms`;
    const asked = cluster
      .ask({ call: "claim", method: "POST", path, body: this.plan, patience: 0, wait: Infinity })
      .then((answer) => {
        this.wasAccepted = true;
        if (answer.id) claims.push(answer as unknown as Claim);
      })
      .finally(() => asking.delete(asked));
    asking.add(asked);
    const overdue = deferred<void>();
    const timer = setTimeout(() => cluster.replicas.avoid(replica) && overdue.resolve(), CLAIM_WAIT + OVERDUE);
    await Promise.race([asked, overdue.promise]).finally(() => clearTimeout(timer));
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
    state.isPrompt = !this.slow.has(claim.key) && !claim.failures;
    state.holdings.reserved = this.reserved.get(run) ?? [];
    state.holdings.isRetried = true;
    const timer = setTimeout(() => state.cancel(new Error("the attempt's time has passed")), state.step.millis);
    try {
      await attempt(state, this.registry, async (transaction) => {
        const result = await finished(run, Object.assign(transaction, contextOf(claim)));
        state.result = written("the step's result", claim.undo ? null : result);
      });
    } catch (error) {
      const reserved = state.holdings.toReserve();
      if (reserved !== state.holdings.reserved) this.reserved.set(run, reserved);
      if (this.slow.size >= SLOW_MAX) this.slow.clear();
      if (state.wasTooSlow) this.slow.add(claim.key);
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
