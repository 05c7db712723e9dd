// How one saga of the fake moves, by the rules of docs/use/sagas.md.

import { randomUUID } from "node:crypto";
import { newId } from "../cluster/clock";
import { type Answer, Refused } from "../errors";
import type { Claim } from "../sagas/claims";
import type { FailedAttempt } from "../sagas/handle";
import type { Declaration, Declared } from "../sagas/plan";
import type { Release } from "../sagas/release";
import type { Plans } from "./plans";

// Without pauses, a step that always fails would keep a test busy for ever.
const FAILURES_MAX = 20;
const [TIMEOUT, PAUSE, PAUSE_MAX] = [10_000, 100, 300_000];

export function refuse(message: string, answer: Answer = {}): never {
  throw new Refused(message, { answer });
}

export class Course {
  /** The attempt that is out. `step` is as its worker has declared it. */
  attempt?: { id: string; worker: string; began: number; step: Declared };
  stuck?: string;
  /** The milliseconds that have passed only for this saga: its pauses, and those of `Fake.advance`. */
  skipped = 0;
  private plan?: Declaration;
  private at = 0;
  private isUndoing = false;
  private isPastPivot = false;
  private cause?: string;
  /** Whether a cancel gives up the step at which it is stuck. */
  private isFatal = false;
  /** The call that was given up. */
  private givenUp?: string;
  private failures = 0;
  private error?: string;
  private readonly started = Date.now();
  /** When the current step became due, and when its first attempt began. */
  private entered = this.started;
  private began?: number;
  private readonly results = new Map<string, unknown>();
  private readonly signals = new Map<string, unknown>();
  private readonly keys = new Map<string, string>();
  private readonly failed: FailedAttempt[] = [];

  constructor(
    readonly name: string,
    private readonly input: unknown,
    readonly plans: Plans,
  ) {}

  get hasEnded(): boolean {
    return this.isUndoing ? this.at < 0 : this.at === this.plan?.steps.length;
  }

  private get now(): number {
    return Date.now() + this.skipped;
  }

  private get step(): Declared | undefined {
    const planned = this.plan?.steps[this.at];
    return planned && (this.plans.step(planned.name) ?? planned);
  }

  /** Does all that needs no worker. */
  settle(): void {
    while (!this.attempt && !this.hasEnded && this.advance());
  }

  /** Hands out an attempt, if one is due and the worker has its code. */
  claim({ steps, worker, lease_millis }: Declaration & { worker: string; lease_millis: number }): Claim | undefined {
    const step = steps.find(({ name }) => name === this.step?.name);
    const undo = this.isUndoing;
    if (this.attempt || this.stuck || !step || /wait|elsewhere/.test(step.kind) || (undo && !step.undo))
      return undefined;
    this.attempt = { id: newId(Date.now()), worker, began: this.now, step };
    this.began ??= this.now;
    return {
      ...structuredClone({ input: this.input, results: Object.fromEntries(this.results) }),
      id: this.attempt.id,
      saga: this.name,
      step: step.name,
      undo,
      key: this.keyOf(step, undo),
      step_key: undo ? this.keyOf(step, false) : undefined,
      given_up: this.givenUp === step.name,
      failures: this.failures,
      timeout_millis: (step.timeout_millis ?? TIMEOUT) * 2 ** Math.min(this.failures, 3),
      lease_millis,
    };
  }

  /** The current step or compensation is done. */
  finish(result: unknown, step = this.attempt?.step): void {
    if (!step) return;
    if (!this.isUndoing) {
      this.results.set(step.name, result);
      this.isPastPivot ||= Boolean(step.pivot) || this.at + 1 === this.plan?.steps.length;
      if (this.isPastPivot) this.cause = undefined;
    }
    this.enter(this.at + (this.isUndoing ? -1 : 1));
  }

  /** The attempt has ended without a commit. */
  release({ step: how = {}, traceback }: Release): void {
    if (!this.attempt) return;
    const { id, worker, began, step } = this.attempt;
    this.attempt = undefined;
    if (how.refused) return this.refuse(how.refused);
    const error = (this.error = how.stuck ?? how.fatal ?? how.error ?? "the attempt was aborted");
    const times = { began_millis: began, ended_millis: this.now };
    const which = { step: step.name, undo: this.isUndoing, number: ++this.failures, worker, transaction: id };
    this.failed.push({ ...which, ...times, error, traceback: traceback ?? null });
    if (how.stuck || how.fatal) return void ([this.stuck, this.isFatal] = [error, !how.stuck]);
    const first = step.pause_millis ?? PAUSE;
    const pause = Math.min(first * 2 ** (this.failures - 1), step.pause_max_millis ?? Math.max(first, PAUSE_MAX));
    const { attempts, deadline_millis: deadline }: Partial<Declared> = this.isUndoing ? {} : step;
    if (this.failures >= (attempts ?? Infinity) || this.now + pause - (this.began ?? began) > (deadline ?? Infinity)) {
      this.giveUp(step, `${step.name} was given up: ${error}`);
    } else if (!attempts && !deadline && this.failures >= FAILURES_MAX) {
      this.stuck = `${step.name} has failed ${FAILURES_MAX} times, and a cluster would retry it for ever: ${error}`;
    } else this.skipped += pause;
  }

  signal(name: string, value: unknown): void {
    const at = this.plan?.steps.findIndex((step) => step.name === name) ?? Infinity;
    if (this.plan && (at < 0 || !/wait|elsewhere/.test((this.plans.step(name) ?? this.plan.steps[at]).kind))) {
      refuse(`${this.name} has no wait ${name}`);
    }
    if (this.signals.has(name)) return;
    if (this.isUndoing || at < this.at) refuse(`${this.name} no longer waits for ${name}`);
    this.signals.set(name, value);
  }

  cancel(): void {
    if (this.isPastPivot) refuse(`${this.name} has ${this.hasEnded ? "ended" : "passed its pivot"}`);
    this.cause ??= "cancelled";
  }

  describe(): Record<string, unknown> {
    const { name, input, failures, failed, step, isUndoing: undo } = this;
    const open = !this.plan ? "starting" : undo ? "undoing" : step?.kind === "wait" ? "waiting" : "running";
    const state = this.hasEnded ? (undo ? "undone" : "done") : this.stuck ? "stuck" : open;
    const [results, signals] = [this.results, this.signals].map((all) => Object.fromEntries(all));
    const { cause = null, stuck = null, error = null } = this;
    const where = {
      state,
      step: step?.name ?? null,
      version: this.plan?.version ?? null,
      worker: this.attempt?.worker ?? null,
    };
    return structuredClone({ name, ...where, undo, cause, stuck, failures, error, failed, input, results, signals });
  }

  /** Makes one change, and returns whether another may follow. */
  private advance(): boolean {
    this.plan ??= this.plans.winner();
    const { step, now } = this;
    const limit = this.started + (this.plan?.within_millis ?? Infinity);
    const ends = this.entered + (step?.within_millis ?? Infinity);
    // A wait that has run out before the time limit comes first, also if both have passed at once.
    const isOver = step?.kind === "wait" && ends <= now && ends < limit;
    if (!this.isPastPivot && !isOver && limit <= now) this.cause ??= "the time limit has passed";
    if (this.stuck) {
      if (!step || !this.isFatal || !this.cause || this.isUndoing) return false;
      [this.stuck, this.isFatal] = [undefined, false];
      this.giveUp(step, this.cause);
    } else if (this.isUndoing) {
      if (step?.undo) return false;
      this.enter(this.at - 1);
    } else if (this.cause && !(step?.kind === "call" && this.failures)) this.turn(this.at - 1);
    else if (step?.kind === "elsewhere") return this.runElsewhere(step);
    else if (step?.kind !== "wait") return false;
    else if (this.signals.has(step.name)) this.finish(this.signals.get(step.name), step);
    else if (!isOver) return false;
    else if (step.otherwise === undefined) this.refuse(`no signal ${step.name} came in time`);
    else {
      this.finish(step.otherwise, step);
      this.entered = ends;
    }
    return true;
  }

  private runElsewhere(step: Declared): boolean {
    const given = this.plans.elsewhere.get(step.name);
    if (given && "refusal" in given) this.refuse(given.refusal.message);
    else if (given) this.finish(given.result, step);
    return Boolean(given);
  }

  private refuse(why: string): void {
    if (this.isUndoing) this.stuck = `the compensation was refused: ${why}`;
    else if (this.isPastPivot) this.stuck = `refused after the pivot: ${why}`;
    else this.turn(this.at - 1, why);
  }

  /** A call may have had its effect, so its own compensation runs first. */
  private giveUp({ name, kind, pivot, undo }: Declared, why: string): void {
    const isLast = this.at + 1 === this.plan?.steps.length;
    if (this.isPastPivot || (kind === "call" && (pivot || (isLast && !undo)))) return void (this.stuck = why);
    if (kind === "call") this.givenUp = name;
    this.turn(kind === "call" ? this.at : this.at - 1, why);
  }

  private turn(at: number, cause?: string): void {
    this.cause ??= cause;
    this.isUndoing = true;
    this.enter(at);
  }

  private enter(at: number): void {
    [this.at, this.failures, this.entered] = [at, 0, this.now];
    this.attempt = this.error = this.began = undefined;
  }

  private keyOf({ name }: Declared, undo: boolean): string {
    const key = this.keys.get(`${undo} ${name}`) ?? randomUUID();
    this.keys.set(`${undo} ${name}`, key);
    return key;
  }
}
