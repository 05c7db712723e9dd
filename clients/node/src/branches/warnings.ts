// Sees the warnings of PostgreSQL. Only a warning tells that a commit's wait for the standby server was cancelled.

import { shared } from "../common/shared.js";
import type { Native } from "./driver.js";

/** By the options of a pool of postgres.js. */
const counters = shared("warnings of postgres.js", () => new WeakMap<object, { count: number }>());

const isWarning = ({ code }: Native) => String(code).startsWith("01");

// Version 3 of postgres.js has no `batch`. It reads `onnotice` only when it creates the pool.
const isPostgresJs = (source: Native) => Boolean(source?.unsafe && source.options && source.batch);

/** Whether `watchWarnings` has an answer for `source`. */
export function showsWarnings(source: Native): boolean {
  return isPostgresJs(source) || Boolean(source?.getTypeParser && source.connection);
}

/**
 * Returns whether the server warns during `work`, or nothing if that is not known. `source` is a client of pg, without
 * pg-native, or a pool of postgres.js, where the warning of any connection counts.
 */
export async function watchWarnings(source: Native, work: () => Promise<void>): Promise<boolean | undefined> {
  if (!showsWarnings(source)) return void (await work());
  if (isPostgresJs(source)) {
    const counter = counterOf(source.options);
    const before = counter.count;
    await work();
    return counter.count > before;
  }
  let hasWarning = false;
  const listener = (notice: Native) => (hasWarning ||= isWarning(notice));
  source.on("notice", listener);
  await work().finally(() => source.off("notice", listener));
  return hasWarning;
}

function counterOf(options: Native): { count: number } {
  const known = counters.get(options);
  if (known) return known;
  const [counter, usual] = [{ count: 0 }, options.onnotice ?? console.log];
  options.onnotice = (notice: Native) => {
    if (isWarning(notice)) counter.count++;
    return usual && usual(notice);
  };
  counters.set(options, counter);
  return counter;
}
