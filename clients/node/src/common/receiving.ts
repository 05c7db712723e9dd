// How a message is spelled in the table `triumvir_received`. All packages agree on it.

import { createHash } from "node:crypto";
import { types } from "node:util";
import { shown } from "./errors.js";
import { isText } from "./values.js";

/** The name of a consumer, and the id of a message. */
export type Once = readonly [consumer: string, id: string | number | bigint | Uint8Array];

/** The primary key of a row. Both texts are safe between quotes in SQL, and have no space. */
export type Key = readonly [consumer: string, id: string];

const LENGTH_MAX = 255;

export function checkedKey(once: unknown): Key {
  if (Array.isArray(once) && once.length === 2) return [stored(once[0]), stored(once[1])];
  throw new TypeError(`\`once\` is a pair of the consumer's name and the message's id: ${shown(once)}`);
}

function stored(value: unknown): string {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) value = String(value);
  if (isText(value)) value = Buffer.from(value);
  if (!types.isUint8Array(value) || !value.length) {
    throw new TypeError(`\`once\` needs text, bytes or an integer, and nothing empty: ${shown(value)}`);
  }
  // So no encoding, collation or quoting rule can make two ids equal.
  const text = Buffer.from(value)
    .toString("latin1")
    .replace(/[^\w/:.,@+=-]/g, (byte) => `~${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);
  if (text.length <= LENGTH_MAX) return text;
  const end = `~~${createHash("sha256").update(value).digest("hex")}`;
  return text.slice(0, LENGTH_MAX - end.length) + end;
}
