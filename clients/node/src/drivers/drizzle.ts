// Drizzle, on pg, mysql2 or postgres.js. The handle wraps its transaction, so that each builder runs through the gate.

import { type Library, type Native, oneByOne } from "../branches/driver.js";
import { noteOpened } from "../branches/scopes.js";
import { bound } from "../common/context.js";
import { observed, type Sender } from "./builders.js";
import { single, survive } from "./lenders.js";
import { Level } from "./levels.js";
import { isGuarded, postgresJs } from "./postgres-js.js";
import { guardedLender, shapeOf } from "./shapes.js";
import { followed } from "./streams.js";

const UNKNOWN = "\0";

const clientOf = (db: Native) => (db.$primary ?? db).$client;

export const drizzle: Library = {
  recognises: (db) => Boolean(db.$client) && typeof db.transaction === "function",

  driver(db) {
    const client = clientOf(db);
    const shape = shapeOf(client);
    if (shape ? shape.pool === single : !postgresJs.recognises(client)) {
      throw new TypeError("a registered Drizzle needs a pool of pg or mysql2, or postgres.js");
    }
    if (shape) survive(shape.core);
    const kind = shape?.wire.kind ?? "postgres";
    return {
      kind,
      withSession(work, gate) {
        const note = bound(noteOpened);
        return db.transaction((tx: Native) => {
          if (kind === "postgres") note(shape ? connectionOf(tx) : client);
          const rowsOf = async (sql: string) => {
            const result = await tx.execute(sql);
            return kind === "mariadb" ? result[0] : (result.rows ?? result);
          };
          const query = oneByOne(rowsOf, kind === "postgres");
          return work({ handle: handleOf(tx, new Level(gate)), query, isInTransaction: true, showsStatements: true });
        });
      },
    };
  },

  guard(db) {
    const shape = shapeOf(clientOf(db));
    if (shape) guardedLender(shape);
    else if (!isGuarded(clientOf(db))) throw new TypeError("give Drizzle the result of `guarded(postgres(…))`");
    return db;
  },
};

function connectionOf(tx: Native): object {
  if (tx.session?.client) return tx.session.client;
  throw new TypeError("this version of Drizzle is not supported: the package needs the `client` of a session");
}

function handleOf(tx: Native, level: Level): unknown {
  const own: Record<string | symbol, unknown> = {
    transaction: (work: Native, config?: Native) =>
      level.transaction((inner) => work(handleOf(tx, inner)), config?.isolationLevel),
    execute(query: Native) {
      const sql = textOf(query);
      // A text with a part that only Drizzle can write cannot be replaced.
      const send = (replacement?: string) =>
        tx.execute(replacement && !replacement.includes(UNKNOWN) ? replacement : query);
      return level.run(true, sql, send);
    },
  };
  const sender: Sender = {
    run: (mayWrite, send) => level.run(mayWrite, undefined, send),
    iterate: (mayWrite, open) => (level.use(mayWrite), level.gate.check(), followed(level.gate, open)),
  };
  return observed(tx, sender, true, own);
}

/** The text of a string or of a `sql` template. */
function textOf(query: Native): string {
  if (typeof query === "string") return query;
  const ofChunk = (chunk: Native): string => {
    if (chunk?.queryChunks) return chunk.queryChunks.map(ofChunk).join("");
    if (!chunk?.getSQL || chunk.encoder) return UNKNOWN;
    if (Array.isArray(chunk.value)) return chunk.value.join("");
    return typeof chunk.value === "string" ? `"${chunk.value.replaceAll('"', '""')}"` : UNKNOWN;
  };
  const template = query.getSQL();
  if (template.queryChunks) return ofChunk(template);
  // The gate would not see a COMMIT or a ROLLBACK.
  throw new TypeError("this version of Drizzle is not supported: the package needs the `queryChunks` of a template");
}
