// What no participant accepts. Neither the fake nor the outbox knows their kinds.

import type { Message, Part } from "./values";

// For the parts that are lists: the field that an entry needs, and those that it may have.
const ENTRIES = {
  publish: ["to", "data", "base64", "tombstone", "key", "partition", "headers"],
  sql: ["text", "params", "expect_rows"],
};

export function faultOf(part: Part, fields: ReadonlySet<string>): string | undefined {
  const unknown = Object.keys(part).find((field) => !fields.has(field));
  if (unknown) return `unknown field \`${unknown}\`. If your own participant has it, add it to \`fake.fields\``;
  for (const [field, names] of Object.entries(ENTRIES)) {
    const list = part[field];
    const fits = (entry: object) => names[0] in Object(entry) && Object.keys(entry).every((key) => names.includes(key));
    if (field in part && !(Array.isArray(list) && list.length && list.every(fits))) {
      return `\`${field}\` is an array of objects with ${names[0]}, and perhaps ${names.slice(1).join(", ")}`;
    }
  }
  return part.publish?.map(faultOfMessage).find(Boolean);
}

function faultOfMessage({ to, data, base64, tombstone, key, partition, headers = {} }: Message): string | undefined {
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
