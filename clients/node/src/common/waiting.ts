/** The option of calls that wait. */
export interface Abortable {
  /** Ends the call, which then rejects with the signal's reason. */
  signal?: AbortSignal;
}

/** How many milliseconds a caller waits for a rollback or an abort. */
export const CLEANUP = 5000;

export function ignore(): void {}

// Many transactions can share a signal, and Node.js warns of more than ten listeners.
const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `listener` at the abort, or now if that is past. Returns a function that removes it. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  if (!signal || signal.aborted) return ignore;
  const all: Set<() => void> = listeners.getOrInsertComputed(signal, () => {
    signal.addEventListener("abort", () => all.forEach((one) => one()), { once: true });
    return new Set();
  });
  all.add(listener);
  return () => all.delete(listener);
}

/** Stops waiting for `promise` at the abort. */
export function abortable<T>(promise: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    promise.then(resolve, reject).finally(onAbort(signal, () => reject(signal.reason)));
  });
}

/** The result, or `undefined` after an error or after `CLEANUP`. */
export function briefly<T>(promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve) => {
    const giveUp = () => resolve(undefined);
    const timer = setTimeout(giveUp, CLEANUP);
    promise.then(resolve, giveUp).finally(() => clearTimeout(timer));
  });
}

/** As `Promise.all`, but it fails only when all have ended. */
export async function allEnded<T>(promises: Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(promises);
  return Promise.all(promises);
}

/** For a warning that would otherwise come many times a second. */
export class Seldom {
  private last = -Infinity;

  /** Is true once in 30 seconds. */
  isDue(): boolean {
    if (performance.now() - this.last < 30_000) return false;
    this.last = performance.now();
    return true;
  }
}

/** Pauses that double, with jitter. */
export class Backoff {
  constructor(
    private next = 50,
    private readonly most = 1000,
  ) {}

  /** The length of the next pause. */
  millis(): number {
    const millis = (this.next * (1 + Math.random())) / 2;
    this.next = Math.min(2 * this.next, this.most);
    return millis;
  }

  pause(signal?: AbortSignal): Promise<void> {
    return abortable(new Promise((resolve) => setTimeout(resolve, this.millis())), signal);
  }
}
