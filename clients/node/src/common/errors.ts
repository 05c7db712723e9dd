import { inspect } from "node:util";
import { shareClasses } from "./shared.js";

/** A JSON document from the cluster. A replica describes all fields at `/v1/openapi.json`. */
export interface Answer {
  /** The stable code of an error, such as `TV0057`. */
  code?: string;
  /** A word for the error, such as `other-input`. New ones can appear. */
  reason?: string;
  /** With the reason `unknown-field` or `unknown-variant`: the name or the value that the cluster does not know. */
  field?: string;
  /** Why the transaction was aborted. */
  cause?: {
    /** The participant that has refused its part, if it was one. */
    participant?: string;
    /** The participant's word for the reason, such as `no-money`. */
    word?: string;
    /** The reason, for people. */
    text?: string;
  } | null;
  [field: string]: unknown;
}

/** The base class of this package's errors. The errors of your code and your driver pass through unchanged. */
export class TriumvirError extends Error {
  override name = "TriumvirError";
}

/** Nothing is committed, because of a mistake in the work. The message names it. */
export class NotPrepared extends TriumvirError {
  override name = "NotPrepared";
}

/** A committed transaction has handled the message of `once`. This one commits nothing. Acknowledge the message. */
export class AlreadyDone extends TriumvirError {
  override name = "AlreadyDone";

  constructor(
    /** The name of the consumer. */
    readonly consumer: string,
    /** The id of the message, as the table `triumvir_received` spells it. */
    readonly id: string,
  ) {
    super(`${consumer} has handled the message ${id} already`);
  }
}

/** No replica answers, or one of `participants` is down. Nothing is committed. */
export class Unavailable extends TriumvirError {
  override name = "Unavailable";

  constructor(
    message: string,
    /** The participants of the work, if one of them is down. Empty if no replica answers. */
    readonly participants: readonly string[] = [],
    /** The last answer of the cluster, if one came. */
    readonly answer?: Answer,
  ) {
    super(message);
  }
}

/** The transaction may be committed. Before you retry the work, ask `client.abort(error.id)`. */
export class Unknown extends TriumvirError {
  override name = "Unknown";

  constructor(
    message: string,
    /** The id of the transaction. Empty after a call about a saga, which you can simply retry. */
    readonly id = "",
    /** The final answer of the cluster, if one came. */
    readonly answer?: Answer,
  ) {
    super(id ? `transaction ${id} may be committed: ${message}` : message);
  }
}

/**
 * The cluster or a participant refuses, and nothing is committed. A step throws `new Refused("why")` to undo its saga.
 */
export class Refused extends TriumvirError {
  override name = "Refused";
  /** The participant that has refused its part, if it was one. */
  readonly participant?: string;
  /** The participant's word for the reason, such as `no-money`. */
  readonly word?: string;
  /** What to tell a user. A program decides by `answer.reason`. */
  readonly reason: string;
  /** The cluster's error code, such as `TV0064`. */
  readonly code?: string;
  /**
   * The whole answer of the cluster. A `Refused` that the package throws always has one, if only an empty one, and
   * undoes no saga.
   */
  readonly answer?: Answer;

  constructor(message: string, { answer, ...options }: { answer?: Answer; cause?: unknown } = {}) {
    super(message, options);
    this.answer = answer;
    this.code = answer?.code;
    this.participant = answer?.cause?.participant ?? undefined;
    this.word = answer?.cause?.word ?? undefined;
    this.reason = answer?.cause?.text || message;
  }
}

/** The transaction is aborted for a transient reason. `transact` retries it. */
export class Conflict extends Refused {
  override name = "Conflict";
}

/** An id, a name or a value that the cluster would refuse. */
export class Malformed extends Refused {
  override name = "Malformed";
}

/** An operator has ended a saga where it was. It is neither done nor undone. */
export class Terminated extends TriumvirError {
  override name = "Terminated";

  constructor(
    /** The saga's name, `KIND/KEY`. */
    readonly saga: string,
    /** The operator's reason, unless the saga ended long ago. */
    readonly reason?: string,
  ) {
    super(`an operator has terminated ${saga}${reason ? `: ${reason}` : ""}`);
  }
}

shareClasses({ TriumvirError, NotPrepared, AlreadyDone, Unavailable, Unknown, Refused, Conflict, Malformed, Terminated });

/** The fields that drivers add to errors. */
export interface Failure extends Error {
  code?: unknown;
  errno?: number;
  severity?: string;
  routine?: string;
  sqlState?: string;
  sql?: string;
  /** Sequelize, TypeORM and Prisma keep the driver's error, or its fields, here. */
  original?: unknown;
  driverError?: unknown;
  meta?: { driverAdapterError?: unknown };
  originalCode?: string;
  originalMessage?: string;
}

/** An error and those below it. Not by `instanceof`: under Jest, the errors of Node.js have another class. */
export function causes(error: unknown): Failure[] {
  const chain: Failure[] = [];
  for (let one = error as Failure; one && typeof one === "object" && !chain.includes(one);) {
    chain.push(one);
    one = (one.cause ?? one.original ?? one.driverError ?? one.meta?.driverAdapterError) as Failure;
  }
  return chain;
}

/** The SQLSTATE of an error from PostgreSQL, or the number of one from MariaDB or MySQL. */
export function codeOf({ code, errno, severity, sqlState, originalCode }: Failure): string | undefined {
  if (errno && errno > 0 && sqlState !== undefined) return String(errno);
  return originalCode ?? (severity && typeof code === "string" && code.length === 5 ? code : undefined);
}

/** The code of the innermost error from a database. */
export function serverCode(error: unknown): string | undefined {
  return causes(error).map(codeOf).findLast(Boolean);
}

/** Drizzle and Prisma 8 wrap every error of a query, and so would hide the name of a mistake. */
export function unwrapped(error: unknown): unknown {
  const [outer, inner] = causes(error);
  return inner instanceof NotPrepared && ("query" in outer || outer.name === "SqlConnectionError") ? inner : error;
}

/** Any value, for a message. */
export function shown(value: unknown): string {
  return value instanceof Error ? String(value) : inspect(value, { depth: 0, breakLength: Infinity }).slice(0, 80);
}
