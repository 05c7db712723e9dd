// Writes rows of the table `triumvir_outbox`. What no cluster would deliver is refused here, where the mistake is made.

import { types } from "node:util";
import { keyOf, type SagaKey, sagaName, word, written } from "./cluster/saga-data.js";
import { traceContext } from "./cluster/trace.js";
import { checkOptions } from "./common/checks.js";
import { Malformed, shown } from "./common/errors.js";
import { faultOf } from "./common/publish.js";
import { document, type Message, writtenPart } from "./common/values.js";
import { insertRow } from "./drivers/outbox.js";
import { signalFields } from "./sagas/signals.js";

const MESSAGES_MAX = 1000;
const PART_MAX = 2 * 1024 * 1024;
// It does not show the object, which may have a password.
const UNSUPPORTED =
  "`outbox` needs a connection of pg or mysql2, or a transaction of Prisma, TypeORM, Sequelize, Drizzle, Kysely, Knex " +
  "or postgres.js, and no promise";

/** The options of `outbox`, which apply to each of its rows. */
export interface OutboxOptions {
  /**
   * The rows are delivered no earlier than this, and keep no order with other rows. The table needs the column
   * `not_before`, which `triumvir outbox migration` adds. In MariaDB and MySQL, it is at most 2038-01-19T03:14:07Z.
   */
  notBefore?: Date;
}

/** The options of a signal in the outbox. */
export interface OutboxSignalOptions {
  /** The saga ignores a signal whose id it has had among its last 256. It has 1 to 200 bytes. */
  id?: string;
  /** First starts the saga with this `input`, unless it exists. */
  start?: Partial<Record<"input", unknown>>;
}

/**
 * The outbox, as one transaction writes it. Each call inserts one row, which the cluster delivers if that transaction
 * commits. For a row that no cluster would deliver, it writes nothing, and rejects with `Malformed` or a `TypeError`.
 */
export interface Outbox {
  /**
   * Publishes 1 to 1,000 messages, with at most 2 MiB, through the broker `participant`. Each one without the header
   * `traceparent` gets the trace context of OpenTelemetry.
   */
  publish(participant: string, ...messages: Message[]): Promise<void>;
  /** Starts a saga, as `Saga.start` does. */
  start(kind: string, key: SagaKey, input?: unknown): Promise<void>;
  /** Sends a signal to a saga, as `SagaHandle.signal` does. */
  signal(kind: string, key: SagaKey, name: string, value?: unknown, options?: OutboxSignalOptions): Promise<void>;
}

/**
 * Returns the outbox in the database of `transaction`. That is a connection of pg or mysql2, a transaction of Prisma,
 * TypeORM, Sequelize, Drizzle, Kysely, Knex or postgres.js, or the handle of a block or a local step. It needs no client.
 */
export function outbox(transaction: object, options: OutboxOptions = {}): Outbox {
  const notBefore = timeOf(options);
  async function write(at: string, part: string): Promise<void> {
    const size = Buffer.byteLength(part);
    if (size > PART_MAX) throw new Malformed(`a row of the outbox has ${size} bytes, and may have ${PART_MAX}`);
    const inserted = insertRow(transaction, at, part, notBefore);
    if (!inserted) throw new TypeError(UNSUPPORTED);
    await inserted;
  }
  function toSaga(kind: string, key: SagaKey, deed: string, fields: Record<string, string>): Promise<void> {
    const text = JSON.stringify(keyOf(sagaName(word("a saga's kind", kind), key)));
    return write(`saga.${kind}`, document({ [deed]: document({ key: text, ...fields }) }));
  }
  return {
    publish: async (participant, ...messages) => write(participant, published(participant, messages)),
    start: async (kind, key, input) => toSaga(kind, key, "start", { input: written("the input", input) }),
    async signal(kind, key, name, value, options = {}) {
      checkOptions(options, "id", "start");
      if (options.start !== undefined) checkOptions(options.start, "input");
      await toSaga(kind, key, "signal", signalFields(name, value, options.id, options.start));
    },
  };
}

/** In Unix milliseconds. */
function timeOf(options: OutboxOptions): number | undefined {
  checkOptions(options, "notBefore");
  const { notBefore } = options;
  if (notBefore === undefined) return undefined;
  if (!types.isDate(notBefore) || Number.isNaN(notBefore.getTime())) {
    throw new TypeError(`\`notBefore\` is a valid Date: ${shown(notBefore)}`);
  }
  return notBefore.getTime();
}

function published(participant: string, messages: Message[]): string {
  if (typeof participant !== "string" || !/^[a-z0-9-]{1,40}$/.test(participant)) {
    throw new Malformed(`a broker's name has 1 to 40 lowercase letters, digits and hyphens: ${shown(participant)}`);
  }
  if (!messages.length || messages.length > MESSAGES_MAX) {
    throw new Malformed(`a row of the outbox has 1 to ${MESSAGES_MAX} messages, not ${messages.length}`);
  }
  if (messages.some(Array.isArray)) throw new TypeError("pass each message as an argument, not an array of them");
  const textOf = (publish: Message[]) => document(writtenPart(participant, { publish }));
  const part = textOf(messages);
  const fault = JSON.parse(part).publish.map(faultOf).find(Boolean);
  if (fault) throw new Malformed(`${participant}: ${fault}`);
  const { traceparent, tracestate } = traceContext();
  if (!traceparent) return part;
  const hasOwn = ({ headers = {} }: Message) => Object.keys(headers).some((name) => /^traceparent$/i.test(name));
  const trace = { traceparent, tracestate };
  return textOf(messages.map((one) => (hasOwn(one) ? one : { ...one, headers: { ...trace, ...one.headers } })));
}
