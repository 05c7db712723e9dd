// The messages that no broker accepts. The outbox does not know the kinds of the participants.

import type { Message } from "./values.js";

const OPTIONAL = ["data", "base64", "tombstone", "key", "partition", "headers"];

export function faultOf(message: Message): string | undefined {
  if (!("to" in Object(message)) || Object.keys(message).some((field) => field !== "to" && !OPTIONAL.includes(field))) {
    return `messages are objects with to, and perhaps ${OPTIONAL.join(", ")}`;
  }
  const { to, data, base64, tombstone, key, partition, headers = {} } = message;
  if (typeof to !== "string" || !to) return "`to` is text";
  if (Object(headers) !== headers || Array.isArray(headers)) return "`headers` is an object";
  if ([data !== undefined, base64 != null, tombstone].filter(Boolean).length !== 1) {
    return "a message has one of `data`, `base64` and `tombstone`";
  }
  if (tombstone && (tombstone !== true || key == null)) return "a tombstone is `true`, and needs a `key`";
  if (partition != null && partition >>> 0 !== partition) return "`partition` is a number, 0 or more";
  if (base64 && Buffer.from(String(base64), "base64").toString("base64") !== base64) return "`base64` is not valid";
  const isText = (value: unknown) => typeof value === "string" || /^([\da-f]{2})*$/i.test(Object(value).hex);
  return [key ?? "", ...Object.values(headers)].every(isText) ? undefined : "`key` and headers are text or bytes";
}
