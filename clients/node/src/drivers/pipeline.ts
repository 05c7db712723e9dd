// Sends statements ahead of a client's next query, in the same round trip.
//
// They use PostgreSQL's extended protocol, and have no Sync of their own. After an error, the server discards all messages
// up to the next Sync. So the query runs only if they have succeeded.

import { createHash } from "node:crypto";
import type { Native } from "./branch";

const ANSWERS = new Set(["closeComplete", "parseComplete", "bindComplete", "dataRow", "commandComplete"]);
/** For each client without a pooler, the pipelines that its session has prepared. */
const sessions = new WeakMap<object, Set<Pipeline>>();

/** Allows pipelines on a client that reaches its server directly. */
export function allowPipelines(client: Native): void {
  // pg-native has no such connection. In pg's own pipeline mode, the next Sync does not hold back later queries.
  if (sessions.has(client) || !client.connection?.stream?.cork || client.pipeline) return;
  const prepared = new Set<Pipeline>();
  sessions.set(client, prepared);
  client.connection.on("commandComplete", ({ text }: { text: string }) => {
    if (text.startsWith("DISCARD") || text.startsWith("DEALLOCATE")) prepared.clear();
  });
}

/** Also checks that no query runs and no transaction is open. Older versions of pg do not tell. */
export function canPipeline(client: Native): boolean {
  return sessions.has(client) && client.readyForQuery && client.getTransactionStatus?.() === "I";
}

export class Pipeline {
  /** The messages for the first time in a session, and for later times. */
  private readonly first: Buffer;
  private readonly again: Buffer;

  constructor(private readonly statements: string[]) {
    const each = statements.map((text) => {
      const name = `triumvir_${createHash("sha256").update(text).digest("hex").slice(0, 16)}`;
      // Close and Parse, then Bind and Execute. None has parameters, formats or a limit of rows.
      const parse = [message("C", `S${name}\0`), message("P", `${name}\0${text}\0\0\0`)];
      return { parse, execute: [message("B", `\0${name}\0\0\0\0\0\0\0`), message("E", "\0\0\0\0\0")] };
    });
    // Parsing a SELECT takes a snapshot, so it must not come before BEGIN has set the isolation level.
    this.first = Buffer.concat(each.flatMap(({ parse, execute }) => [...parse, ...execute]));
    this.again = Buffer.concat(each.flatMap(({ execute }) => execute));
  }

  /** pg never sees the answers. After an error, the connection is closed: later queries would run by themselves. */
  send(client: Native, onSuccess: () => void, onError: (error: Error) => void): void {
    const { connection } = client;
    const { emit, stream } = connection;
    const prepared = sessions.get(client);
    let unanswered = this.statements.length;
    connection.emit = (event: string, ...args: Native[]) => {
      if (event === "errorMessage") {
        onError(args[0]);
        stream.destroy();
      } else if (event === "commandComplete" && !--unanswered) {
        connection.emit = emit;
        onSuccess();
      }
      return ANSWERS.has(event) || emit.call(connection, event, ...args);
    };
    stream.write(prepared?.has(this) ? this.again : this.first);
    prepared?.add(this);
  }
}

function message(type: string, body: string): Buffer {
  const bytes = Buffer.from(`${type}\0\0\0\0${body}`);
  bytes.writeInt32BE(bytes.length - 1, 1);
  return bytes;
}
