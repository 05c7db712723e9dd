// The names, times and values of sagas. What the cluster would refuse is refused here, where the mistake is made.

import { Malformed, shown } from "../common/errors.js";
import { fieldsOf, json } from "../common/values.js";

/** Tells the sagas of one kind apart. */
export type SagaKey = string | number | bigint;

export const CONTROL = /[\p{Cc}\p{Cs}]/u;
const KEY_MAX = 200;
export const DATA_MAX = 16 * 1024;
const DEPTH_MAX = 32;
export const IS_FATAL = Symbol.for("triumvir.incurable");
export const DAY = 86_400_000;
export const TIME_MAX = 36_500 * DAY;

export function word(what: string, text: unknown): string {
  if (typeof text === "string" && /^\w[\w.-]{0,63}$/.test(text)) return text;
  throw new Malformed(`${what} has 1 to 64 of A-Z a-z 0-9 _ . -, and does not begin with . or -: ${shown(text)}`);
}

/** The name of a kind, which is given as that name or as its `Saga`. */
export function kindOf(what: string, kind: unknown): string {
  return word(what, Object(kind).kind ?? kind);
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

/** A time that has passed is due at once. */
export function delay(what: string, time: number): number {
  if (typeof time === "number" && time <= TIME_MAX) return Math.max(0, Math.ceil(time));
  throw new Malformed(`${what} is a number of milliseconds, up to 100 years: ${shown(time)}`);
}

export function count(what: string, number: number | undefined, most: number): number | undefined {
  if (number === undefined || (Number.isInteger(number) && number >= 1 && number <= most)) return number;
  throw new Malformed(`${what} is an integer from 1 to ${most}: ${shown(number)}`);
}

/** The JSON of a commit's object `step`. `value` is a result, or `>` and that object, as in a marker. */
export function stepOf(value: string): string {
  return value.startsWith(">") ? value.slice(1).trim() : `{"result":${value}}`;
}

/** The JSON of an input, a result or a signal. A `bigint` and a `Date` become text. */
export function written(what: string, value: unknown, most = DATA_MAX): string {
  const text = json(what, value ?? null, (one) => (typeof one === "bigint" ? String(one) : fieldsOf(one)));
  const size = Buffer.byteLength(text);
  if (size > most)
    throw new Malformed(`${what} has ${size} bytes, and may have ${most}: store it elsewhere, and pass its id`);
  if (isDeeper(JSON.parse(text), DEPTH_MAX)) {
    throw new TypeError(`${what} cannot hold a value that is nested more than ${DEPTH_MAX} levels deep`);
  }
  return text;
}

function isDeeper(value: unknown, levels: number): boolean {
  if (typeof value !== "object" || !value) return false;
  return Object.values(value).some((item) => !levels || isDeeper(item, levels - 1));
}

/** Marks the error of a check as fatal for the attempt that it ends. */
export function incurable<R>(check: () => R): R {
  try {
    return check();
  } catch (error) {
    if (typeof error === "object" && error) Reflect.defineProperty(error, IS_FATAL, { value: true });
    throw error;
  }
}
