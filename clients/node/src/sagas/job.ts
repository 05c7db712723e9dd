import type { Attempt, Next, Release } from "../cluster/protocol.js";
import type { Turns } from "../cluster/turns.js";
import { onAbort } from "../common/waiting.js";
import type { State, StepHooks } from "../transaction/state.js";
import { Heartbeats } from "./heartbeats.js";
import type { Code } from "./plan.js";
import { release } from "./release.js";
import type { Run } from "./run.js";

/** What an attempt asks of the slot of its worker. */
export interface Slot {
  isStopping(): boolean;
  next(): Next | undefined;
  /** Makes this step of the run the slot's next job. */
  follow(attempt: Attempt, run: Run): Job;
}

/** An attempt that the worker has got. Its time and its lease run from then on. A run has one for each step. */
export class Job implements StepHooks {
  readonly millis: number;
  readonly isCall: boolean;
  readonly database?: string;
  readonly checksDatabase = true;
  readonly heartbeats = new Heartbeats(this);
  /** Why the cluster has refused the commit request as malformed. */
  malformed?: string;
  /** Whether the function has returned. A call has then taken effect. */
  hasReturned = false;
  /** The next step of its run, which has taken over the lease and the report. */
  follower?: Job;
  private isLost = false;
  private readonly controller = new AbortController();
  /** Aborts when its time has passed, or it is lost. */
  readonly expiry: AbortSignal = this.controller.signal;
  private timer?: NodeJS.Timeout;
  private readonly accepted = performance.now();
  private turns?: Turns;

  constructor(
    readonly state: State,
    readonly attempt: Attempt,
    readonly code: Code | undefined,
    readonly slot: Slot,
    readonly run?: Run,
  ) {
    [this.millis, this.isCall, this.database] = [Number(attempt.timeout_millis), code?.kind === "call", code?.database];
    state.step = this;
    state.mayBeBound = true;
    this.extend(this.millis);
  }

  next(): Next | undefined {
    return this.slot.next();
  }

  passed(): string | undefined {
    return this.run?.end();
  }

  /** Goes on to the next step of its run, if it still may. This step has committed with the result, and chosen nothing. */
  goAhead(result: string): boolean {
    const { run, slot } = this;
    if (!run || this.isLost || this.expiry.aborted || slot.isStopping()) return false;
    const attempt = run.pass(result);
    if (attempt) this.follower = slot.follow(attempt, run);
    return Boolean(attempt);
  }

  async beforeAbort(): Promise<void> {
    if (!this.isLost) await this.heartbeats.flush();
  }

  release(error: unknown): Release {
    return { ...release(this, error), passed: this.passed() };
  }

  /** Moves the worker's own deadline for the attempt. */
  extend(millis: number): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.expire("the attempt's time has passed"), millis);
  }

  /** The cluster has taken the attempt back. */
  lose(): void {
    this.isLost = true;
    this.follower?.lose();
    if (this.state.phase === "open") this.expire("the cluster has taken the attempt back");
  }

  /** Waits for half of its time at most, and not beyond `stop`. */
  async takeTurn(turns: Turns, stop?: AbortSignal): Promise<void> {
    const wait = new AbortController();
    const listeners = [stop, this.expiry].map((signal) => onAbort(signal, () => wait.abort()));
    this.turns = turns;
    // The application's hooks may need a turn themselves.
    this.state.hooks.push(() => turns.end());
    await turns.take(this.accepted + this.millis / 2, wait.signal);
    for (const remove of listeners) remove();
  }

  end(): void {
    this.turns?.end();
    if (!this.follower) this.run?.end();
    clearTimeout(this.timer);
  }

  private expire(why: string): void {
    const reason = new Error(why);
    this.state.cancel(reason);
    this.controller.abort(reason);
  }
}
