// The names, times and values of sagas. What the cluster would refuse is refused here, where the mistake is made.

import { Malformed, shown } from "../errors";
import { json } from "../values";

/** Tells the sagas of one kind apart. */
export type SagaKey = string | number | bigint;

export const CONTROL = /[\p{Cc}\p{Cs}]/u;
const KEY_MAX = 200;
export const DATA_MAX = 16 * 1024;

export function word(what: string, text: unknown): string {
  if (typeof text === "string" && /^\w[\w.-]{0,63}$/.test(text)) return text;
  throw new Malformed(`${what} has 1 to 64 of A-Z a-z 0-9 _ . -, and does not begin with . or -: ${shown(text)}`);
}

export function sagaName(kind: string, key: SagaKey): string {
  if (typeof key !== "string" && typeof key !== "bigint" && !Number.isSafeInteger(key)) {
    throw new TypeError(`a saga's key is text or an integer: ${shown(key)}`);
  }
  const text = String(key);
  if (["", ".", ".."].includes(text) || CONTROL.test(text) || Buffer.byteLength(text) > KEY_MAX) {
    throw new Malformed(
      `a saga's key has 1 to ${KEY_MAX} bytes without control characters, and is not . or ..: ${shown(key)}`,
    );
  }
  return `${kind}/${text}`;
}

export function keyOf(name: string): string {
  return name.slice(name.indexOf("/") + 1);
}

export function sagaPath(name: string): string {
  return `/v1/sagas/${name.split("/")[0]}/${encodeURIComponent(keyOf(name))}`;
}

export function millis(what: string, time: number | undefined, most: number): number | undefined {
  if (time === undefined) return undefined;
  if (typeof time === "number" && time > 0 && time <= most) return Math.ceil(time);
  throw new Malformed(`${what} is a number of milliseconds above 0, and at most ${most}: ${shown(time)}`);
}

export function count(what: string, number: number | undefined, most: number): number | undefined {
  if (number === undefined || (Number.isInteger(number) && number >= 1 && number <= most)) return number;
  throw new Malformed(`${what} is an integer from 1 to ${most}: ${shown(number)}`);
}

/** The JSON of an input, a result or a signal. A `bigint` and a `Date` become text. */
export function written(what: string, value: unknown, most = DATA_MAX): string {
  const text = json(what, value ?? null, (one) => (typeof one === "bigint" ? String(one) : one));
  const size = Buffer.byteLength(text);
  if (size > most)
    throw new Malformed(`${what} has ${size} bytes, and may have ${most}: store it elsewhere, and pass its id`);
  return text;
}
