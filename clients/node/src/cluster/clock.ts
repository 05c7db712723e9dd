import { randomUUID } from "node:crypto";

// For how many milliseconds a reading of the cluster's clock is used.
const AGE_MAX = 60_000;

/** A UUID for this time. */
export function newId(millis: number, version = 7): string {
  const head = Math.floor(millis).toString(16).padStart(12, "0");
  return `${head.slice(0, 8)}-${head.slice(8)}-${version}${randomUUID().slice(15)}`;
}

export function millisOf(id: string): number {
  return parseInt(id.slice(0, 8) + id.slice(9, 13), 16);
}

/** The cluster's time, read from an id that it has generated. The clock of this machine may be wrong. */
export class Clock {
  private readonly millis: number;
  private readonly monotonic = performance.now();
  private readonly wall = Date.now();

  constructor(id: string) {
    this.millis = millisOf(id);
  }

  /** The time, however old the reading is. */
  now(): number {
    return this.millis + performance.now() - this.monotonic;
  }

  /** A new id, unless the reading is too old. */
  id(): string | undefined {
    const elapsed = performance.now() - this.monotonic;
    // The monotonic clock stands still while the machine is suspended.
    return Math.max(elapsed, Date.now() - this.wall) > AGE_MAX ? undefined : newId(this.millis + elapsed);
  }
}
