// Reads the id of a received message. It recognises messages by their properties, and imports no broker's client.

import { isUtf8 } from "node:buffer";
import { types } from "node:util";
import type { Native } from "./branches/driver.js";
import { checkOptions } from "./common/checks.js";

interface Received {
  header(name: string): unknown;
  id(): unknown;
}

/**
 * Returns the id of a received message, for `once`. It is the same in each delivery. Pass the argument of `eachMessage`
 * in KafkaJS, or a message of node-rdkafka, of NATS JetStream, of amqplib or of rhea. With `header`, the id is that
 * header. Throws a `RangeError` if the message has no id.
 */
export function messageId(message: object, options: { header?: string } = {}): string | Uint8Array {
  checkOptions(options, "header");
  const { header } = options;
  const received = recognised(message);
  const found = header === undefined ? received.id() : received.header(header);
  const id = types.isUint8Array(found) && !isUtf8(found) ? found : text(found);
  if (id) return id;
  if (header !== undefined) throw new RangeError(`the message has no header ${header}`);
  throw new RangeError("the message has no id: let its publisher set one, or take one from its content");
}

function text(value: unknown): string {
  return types.isUint8Array(value) ? Buffer.from(value).toString() : String(value ?? "");
}

function recognised(given: Native): Received {
  if (given?.topic !== undefined && (given.message ?? given).offset !== undefined) {
    return ofKafka(given, given.message ?? given);
  }
  if (given?.subject !== undefined && "sid" in given) return ofNats(given);
  if (given?.properties && given.fields) {
    return { header: (name) => given.properties.headers?.[name], id: () => given.properties.messageId };
  }
  if (given && ("message_id" in given || "body" in given)) {
    return { header: (name) => given.application_properties?.[name], id: () => given.message_id };
  }
  throw new TypeError("this is no message of a known client. With KafkaJS, pass { topic, partition, message }");
}

function ofKafka({ topic, partition }: Native, { headers, offset, timestamp }: Native): Received {
  // node-rdkafka has an object for each header, and KafkaJS an array for one that is repeated.
  const header = (name: string) =>
    [headers ?? []]
      .flat()
      .flatMap((some) => some[name] ?? [])
      .at(-1);
  const id = () => {
    // A stream processor copies the headers to each record that it makes of one.
    const isCopied = header("triumvir_topic") !== undefined && text(header("triumvir_topic")) !== topic;
    const ours = isCopied ? undefined : header("triumvir_id");
    // With the time, because the offsets begin again if a topic is created again.
    return ours?.length ? ours : `${topic}/${partition}/${offset}/${timestamp}`;
  };
  return { header, id };
}

function ofNats(message: Native): Received {
  const header = (name: string) => message.headers?.get(name);
  const id = () => {
    const info = header("Nats-Msg-Id") ? undefined : message.info;
    return info
      ? `${info.stream}/${info.streamSequence}/${Math.round(info.timestampNanos / 1000)}`
      : header("Nats-Msg-Id");
  };
  return { header, id };
}
