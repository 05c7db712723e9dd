// Delivers rows of the outbox in place of a cluster.

import type { Branch } from "../branches/branch";
import type { Cluster } from "../cluster/cluster";
import { shown } from "../common/errors";
import { type Message, parsed } from "../common/values";
import { isPostgres, Side } from "../markers/side";
import { signalFields } from "../sagas/signals";

/** A row of the outbox, with the fields of its part. */
export interface OutboxRow {
  /** A broker, or `saga.KIND`. */
  at: string;
  /** The messages for a broker. */
  publish?: Message[];
  /** The start of a saga. */
  start?: Record<string, unknown>;
  /** A signal for a saga. */
  signal?: Record<string, unknown>;
}

export async function deliver(cluster: Cluster, at: string, part: string): Promise<OutboxRow> {
  const row: OutboxRow = { at, ...(parsed(part) as object) };
  const { publish, start, signal } = row;
  const kind = /^saga\.(.+)/.exec(at)?.[1];
  if (kind && start) await cluster.start(`${kind}/${start.key}`, JSON.stringify(start.input ?? null), null);
  else if (kind && signal) {
    const { key, name, value, id, start } = signal as { name: string; id?: string; start?: object } & typeof signal;
    await cluster.signal({ saga: `${kind}/${key}`, fields: signalFields(name, value, id ?? undefined, start) }, null);
  } else if (kind || !publish?.length) {
    throw new TypeError(`${at}: a broker needs \`publish\`, and a saga \`start\` or \`signal\`: ${shown(part)}`);
  }
  return row;
}

/** Gives each committed row that is due at `now` to `take`, and then deletes it. */
export async function drain(
  cluster: Cluster,
  database: object,
  now: number,
  take: (at: string, part: string) => Promise<void>,
): Promise<void> {
  // As for a local step, which needs no participant either.
  const side = new Side(cluster, { millis: 60_000, isCall: false, database: "outbox" }, { outbox: database });
  const ask = (sql: (branch: Branch) => string) => side.ask(new AbortController().signal, (on) => [sql(on)]);
  const row = "concat(id, ' ', at, ' ', part)";
  // In hex, the text does not depend on the library or on the session's encoding.
  const hex = (branch: Branch) => (isPostgres(branch) ? `encode(convert_to(${row}, 'UTF8'), 'hex')` : `HEX(${row})`);
  // If the table has no column `not_before`, the inner query finds that of `absent`.
  const due = (branch: Branch) => {
    const [none, seconds] = isPostgres(branch)
      ? ["CAST(NULL AS timestamptz)", "extract(epoch FROM not_before)"]
      : ["NULL", "UNIX_TIMESTAMP(not_before)"];
    const early = `SELECT 1 FROM triumvir_outbox same WHERE same.id = one.id AND ${seconds} * 1000 > ${now}`;
    return `triumvir_outbox one, (SELECT ${none} AS not_before) absent WHERE NOT EXISTS (${early})`;
  };
  for (;;) {
    const found = await ask((branch) => `SELECT ${hex(branch)} FROM ${due(branch)} ORDER BY id LIMIT 1`);
    if (!found) return;
    const [id, at, ...part] = Buffer.from(found, "hex").toString().split(" ");
    await take(at, part.join(" "));
    await ask(() => `DELETE FROM triumvir_outbox WHERE id = ${BigInt(id)}`);
  }
}
