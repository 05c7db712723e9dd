// The attempts at one visit of a step, or at its compensation. The fake counts the pauses between them, but skips them.

import type { Declared } from "../sagas/plan";

// Without pauses, a step that always fails would keep a test busy for ever.
const FAILURES_MAX = 20;
const [TIMEOUT, PAUSE, PAUSE_MAX] = [10_000, 100, 300_000];
const DROPPED_FOR = 1000;

export class Tries {
  failures = 0;
  error?: string;
  progress?: unknown;
  /** Why a join is stuck until a child ends. */
  obstacle?: string;
  /** Whether the last attempt has asked for a later one. */
  isPostponed = false;
  /** When the first attempt began. */
  began?: number;
  private skipped = 0;

  constructor(
    /** When the saga came to the step. */
    readonly entered: number,
    /** When the step begins, or the wait runs out, if a step has said so. */
    public wake?: number,
  ) {}

  timeout({ timeout_millis = TIMEOUT }: Declared): number {
    return timeout_millis * 2 ** Math.min(this.failures, 3);
  }

  /** A heartbeat also grants the time in which a worker drops further ones. */
  granted(step: Declared): number {
    const timeout = this.timeout(step);
    return timeout + Math.min(DROPPED_FOR, Math.floor(timeout / 4));
  }

  /** Returns the pause before the next attempt. */
  fail({ pause_millis: first = PAUSE, pause_max_millis: most }: Declared, error: string): number {
    const pause = Math.min(first * 2 ** this.failures++, most ?? Math.max(first, PAUSE_MAX));
    this.error = error;
    this.skipped += pause;
    return pause;
  }

  postpone(wake: number, progress: unknown): void {
    [this.failures, this.error, this.isPostponed, this.wake] = [0, undefined, true, wake];
    if (progress !== undefined) this.progress = progress;
  }

  /** Whether the step's policy allows no attempt at the time `next`. */
  isSpent({ attempts = Infinity, deadline_millis = Infinity }: Partial<Declared>, next: number): boolean {
    return this.failures >= attempts || next + this.skipped - (this.began ?? next) > deadline_millis;
  }

  /** Why the fake stops where a cluster would go on. */
  futility(step: string, { attempts, deadline_millis }: Partial<Declared>): string | undefined {
    if (attempts || deadline_millis || this.failures < FAILURES_MAX) return undefined;
    return `${step} has failed ${FAILURES_MAX} times, and a cluster would retry it for ever: ${this.error}`;
  }
}
