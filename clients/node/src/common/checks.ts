// Checks of arguments, also for callers without types. Ids and names end up in SQL and in URLs.

import { types } from "node:util";
import { Malformed, shown } from "./errors.js";

/** The id in the cluster's spelling. */
export function checkedId(id: unknown): string {
  const text = typeof id === "string" ? id.trim().toLowerCase() : "";
  if (/^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}$/.test(text)) return text;
  throw new Malformed(`${shown(id)} is not the id of a transaction, which is a UUID of version 7`);
}

export function checkName(name: unknown): void {
  if (typeof name === "string" && /^[a-z0-9-]{1,40}$/.test(name)) return;
  throw new Malformed(
    `${shown(name)} is not the name of a database participant, which has 1 to 40 lowercase letters, digits and hyphens`,
  );
}

/** A misspelt `once` or `undo` must not be ignored. */
export function checkOptions(options: object, ...known: string[]): void {
  const isPlain = Object.prototype.toString.call(options) === "[object Object]";
  if (!isPlain || Object.keys(options).some((name) => !known.includes(name))) {
    throw new TypeError(`the options are { ${known.join(", ")} }: ${shown(options)}`);
  }
  const { signal } = options as { signal?: AbortSignal };
  if (signal && typeof signal.aborted !== "boolean") throw new TypeError(`${shown(signal)} is no AbortSignal`);
}

const GENERATOR = "a generator would run after the transaction: use an async function";

export function checkFunction(work: unknown): void {
  if (typeof work !== "function") throw new TypeError(`${shown(work)} is no function`);
  if (types.isGeneratorFunction(work)) throw new TypeError(GENERATOR);
}

/** Calls the application's function. A lazy query that it returns runs now, in the same context. */
export async function finished<A, R>(work: (argument: A) => R, argument: A): Promise<Awaited<R>> {
  const result = await work(argument);
  if (types.isGeneratorObject(result)) throw new TypeError(GENERATOR);
  if (Array.isArray(result) && result.some((one) => typeof one?.then === "function")) {
    throw new TypeError("the function returns an array of promises or queries: use `Promise.all`");
  }
  return result;
}
