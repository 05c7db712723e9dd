// The visits that one saga of the fake has made.

import { randomUUID } from "node:crypto";
import type { SagaEvent } from "../sagas/description";
import { bytesOf } from "./refusal";

const [VISITS_MAX, RUN_MAX] = [1000, 10_000];
// Before a pivot, the results of repeated visits may have so many bytes.
const REPEATED_MAX = 1 << 20;
// A visit that lasts so many milliseconds shows that its loop is not restless.
const REST = 1000;
const EVENTS_MAX = 100;

export interface Visit {
  step: string;
  number: number;
  key: string;
  undoKey: string;
  result?: unknown;
  isGivenUp?: boolean;
}

export class Path {
  readonly timeline: SagaEvent[] = [];
  isPastPivot = false;
  /** Those that have happened or may have, the oldest first. */
  private visits: Visit[] = [];
  /** How many of the latest ones are compensated. */
  private undone = 0;
  /** How many visits in a row were repeats without a rest. */
  private run = 0;
  private repeatedBytes = 0;

  /** The latest visit that is not compensated. */
  get last(): Visit | undefined {
    return this.visits.at(-1 - this.undone);
  }

  /** Why its loop must not go on. */
  get overrun(): string | undefined {
    if (!this.isPastPivot && this.visits.length >= VISITS_MAX) return `it has made ${VISITS_MAX} visits without a pivot`;
    if (!this.isPastPivot && this.repeatedBytes > REPEATED_MAX) return "it has 1 MiB of results without a pivot";
    return this.run >= RUN_MAX ? `it has repeated ${RUN_MAX} steps without a pause or a signal` : undefined;
  }

  newVisit(step: string): Visit {
    const before = this.latest(step)?.number ?? 0;
    return { step, number: before + 1, key: randomUUID(), undoKey: randomUUID() };
  }

  latest(step: string): Visit | undefined {
    return this.visits.findLast((one) => one.step === step);
  }

  /** `lasted` is the time from the saga's arrival at the step until now. */
  add(visit: Visit, lasted: number, now: number): void {
    this.run = visit.number === 1 || lasted >= REST ? 0 : this.run + 1;
    if (visit.number > 1) this.repeatedBytes += bytesOf(visit.result);
    if (this.isPastPivot) this.visits = this.visits.filter(({ step }) => step !== visit.step);
    this.visits.push(visit);
    this.note(visit, visit.isGivenUp ? "given-up" : "done", now);
  }

  /** Moves back by one visit. */
  pass(): void {
    this.undone++;
  }

  note({ step, number }: Visit, kind: string, now: number): void {
    this.timeline.push({ step, visit: number, kind, at_millis: now });
    if (this.timeline.length > EVENTS_MAX) this.timeline.shift();
  }

  /** The latest result of each step. A compensation gets those of the time after its visit. */
  results(): Record<string, unknown> {
    const latest = new Map<string, Visit>();
    this.visits.forEach((visit, place) => {
      if (place < this.visits.length - this.undone || !latest.has(visit.step)) latest.set(visit.step, visit);
    });
    return Object.fromEntries([...latest.values()].filter((one) => !one.isGivenUp).map((one) => [one.step, one.result]));
  }

  /** The size of the latest results, except that of the step `replaced`. */
  bytes(replaced?: string): number {
    const latest = Object.entries(this.results());
    return latest.reduce((sum, [step, result]) => sum + (step === replaced ? 0 : bytesOf(result)), 0);
  }
}
