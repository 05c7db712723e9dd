// Writes and reads JSON. A value arrives exactly, or is refused.

import { isUtf8 } from "node:buffer";
import { types } from "node:util";
import { shown } from "./errors.js";

/** A message for a broker. It has one of `data`, `base64` and `tombstone`. */
export interface Message {
  /** The topic, subject or queue. */
  to: string;
  /** The content. Text and bytes are published as they are, and other values as JSON. */
  data?: unknown;
  /** The content, as bytes in Base64. */
  base64?: string;
  /** For Kafka: a message without content. It needs a `key`. */
  tombstone?: boolean;
  /** The message's key, for Kafka and ActiveMQ. */
  key?: string | Uint8Array;
  /** For Kafka: the partition. */
  partition?: number;
  /** The headers. Only Kafka accepts values that are no text. */
  headers?: Record<string, string | Uint8Array>;
}

/** SQL that the participant runs. A `Date` in `params` is sent in UTC. */
export interface Statement {
  /** One statement. Its placeholders are `$1`, `$2` and so on in PostgreSQL, and `?` in MariaDB and MySQL. */
  text: string;
  /** The values of the placeholders. */
  params?: readonly unknown[];
  /** Aborts the transaction unless the statement changes or returns this number of rows. */
  expect_rows?: number;
}

/** What a participant does itself. As in JSON, a property that is `undefined` is left out. */
export interface Part {
  /** For a broker: the messages to publish. */
  publish?: readonly Message[];
  /** For a database: the statements that its adapter runs. */
  sql?: readonly Statement[];
  /** For a service: the JSON that it gets. */
  request?: unknown;
  /** For a key-value store: its operations, as in the HTTP API. */
  operations?: readonly unknown[];
  /** Another service joins the transaction, and prepares this part. */
  prepared?: true;
  [field: string]: unknown;
}

/** A part with the JSON of each field, so that later changes of the application's objects do not reach it. */
export type Written = Readonly<Record<string, string>>;

const DEPTH_MAX = 100;
// A placeholder of MySQL, and the quotes and comments in which a question mark is none.
const TOKEN = /'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|`[^`]*`|(?:--\s|#)[^\n]*|\/\*.*?\*\/|\?/gs;

const isBytes = types.isUint8Array;
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
const defined = (object: object) => Object.entries(object).filter(([, value]) => value !== undefined);

/** A lone surrogate has no form in UTF-8. */
export function isText(value: unknown): value is string {
  return typeof value === "string" && !/\p{Cs}/u.test(value);
}

function isPlain(value: unknown): value is object {
  if (typeof value !== "object" || !value) return false;
  const prototype = Object.getPrototypeOf(value);
  return !prototype || !Object.getPrototypeOf(prototype);
}

/**
 * Turns an instance of a class into a plain object if its data is in its public fields, as with an entity or a DTO. A
 * getter or an iterator suggests that it is elsewhere.
 */
export function fieldsOf(value: unknown): unknown {
  if (isPlain(value) || Object.prototype.toString.call(value) !== "[object Object]") return value;
  const instance = value as object;
  if ("toJSON" in instance || Symbol.iterator in instance || !Object.keys(instance).length) return value;
  for (let owner = instance; Object.getPrototypeOf(owner); owner = Object.getPrototypeOf(owner)) {
    if (Object.values(Object.getOwnPropertyDescriptors(owner)).some((property) => "get" in property)) return value;
  }
  return { ...instance };
}

/** The JSON of `root`. `convert` sees each value first. */
export function json(what: string, root: unknown, convert = (value: unknown) => value): string {
  function write(given: unknown, depth: number): string {
    if (depth > DEPTH_MAX) throw new TypeError(`${what} cannot hold a circular or very deep value exactly`);
    const value = convert(given);
    const inner = (item: unknown) => write(item, depth + 1);
    if (typeof value === "bigint") return String(value);
    if (value === null || typeof value === "boolean" || Number.isFinite(value) || isText(value)) {
      return JSON.stringify(value);
    }
    if (Array.isArray(value)) return `[${Array.from(value, inner)}]`;
    const own = !isBytes(value) && typeof Object(value).toJSON === "function" ? Object(value).toJSON() : null;
    if (own !== null) return inner(own);
    if (isPlain(value)) return `{${defined(value).map(([key, item]) => `${inner(key)}:${inner(item)}`)}}`;
    throw new TypeError(`${what} cannot hold ${shown(value)} exactly: convert it to text, a number or a plain object`);
  }
  return write(root, 0);
}

/** Reads JSON. A number that would lose digits becomes text. */
export function parsed(text: string): unknown {
  if (!/[\d.]{16}/.test(text)) return JSON.parse(text);
  const exact = (token: string) => {
    if (token.length < 16 || /["e]/i.test(token)) return token;
    const fits = token.includes(".") ? String(+token) === token.replace(/\.?0+$/, "") : Number.isSafeInteger(+token);
    return fits ? token : `"${token}"`;
  };
  return JSON.parse(text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, exact));
}

export function writtenPart(participant: string, part: Part): Written {
  if (!isText(participant) || !participant) throw new TypeError(`${shown(participant)} is no name of a participant`);
  if (!isPlain(part) || "at" in part || !defined(part).length) {
    throw new TypeError(`${participant}: a part is an object such as { publish: […] }, without \`at\`: ${shown(part)}`);
  }
  const fields = defined(part).map(([field, value]) => {
    if (field === "sql" && Array.isArray(value)) value = value.map(encodedStatement);
    if (field === "publish" && Array.isArray(value)) value = value.map(encodedMessage);
    const convert = (one: unknown) => (field === "operations" && isBytes(one) ? { hex: hex(one) } : one);
    return [field, json(`${participant}: \`${field}\``, value, convert)];
  });
  return Object.fromEntries(fields);
}

/** Both parts as one, if they are lists of the same kind. */
export function appended(...parts: [Written, Written]): Written | undefined {
  const field = ["publish", "sql", "operations"].find((name) =>
    parts.every((part) => Object.keys(part).length === 1 && part[name]?.startsWith("[")),
  );
  return field ? { [field]: `[${parts.map((part) => part[field].slice(1, -1)).filter(Boolean)}]` } : undefined;
}

export function document(fields: Written): string {
  return `{${Object.entries(fields).map(([name, value]) => `${JSON.stringify(name)}:${value}`)}}`;
}

function encodedMessage(message: Message): unknown {
  if (!isPlain(message)) return message;
  const { data, base64, key, headers } = message;
  return {
    ...message,
    key: textOrHex(key),
    ...(isBytes(data) && base64 === undefined && { data: undefined, base64: Buffer.from(data).toString("base64") }),
    ...(isPlain(headers) && { headers: Object.fromEntries(defined(headers).map(([k, v]) => [k, textOrHex(v)])) }),
  };
}

/** Text has the same bytes, and more brokers carry it. */
function textOrHex(value: unknown): unknown {
  if (!isBytes(value)) return value;
  const text = Buffer.from(value).toString();
  return isUtf8(value) && !/\p{C}/u.test(text) ? text : { hex: hex(value) };
}

/** Writes bytes and dates as text that the database turns into the same value. */
function encodedStatement(statement: Statement): Statement {
  if (typeof statement?.text !== "string" || !Array.isArray(statement.params)) return statement;
  const { text, params } = statement;
  if (/\$\d/.test(text.replace(TOKEN, (token) => (token[0] === "#" ? token : "")))) {
    return { ...statement, params: params.map((one) => (isBytes(one) ? `\\x${hex(one)}` : one)) };
  }
  let next = 0;
  const datetime = (date: Date) => date.toJSON()?.replace("T", " ").replace("Z", "") ?? date;
  return {
    ...statement,
    text: text.replace(TOKEN, (token) => (token === "?" && isBytes(params[next++]) ? "unhex(?)" : token)),
    params: params.map((one) => (isBytes(one) ? hex(one) : types.isDate(one) ? datetime(one) : one)),
  };
}
