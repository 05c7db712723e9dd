// Drizzle, on pg, mysql2 or postgres.js. The handle wraps its transaction, so that each builder runs through the gate.

import { type Gate, inTurn, type Library, type Native } from "./driver";
import { single, survive } from "./lenders";
import { isGuarded, postgresJs } from "./postgres-js";
import { guardedLender, shapeOf } from "./shapes";

const PROMISE = new Set<unknown>(["then", "catch", "finally"]);
// An object with one of these methods can lead to a query.
const BUILDER = ["execute", "then", "from", "values", "set", "select", "findMany"];
const UNKNOWN = "\0";

const clientOf = (db: Native) => (db.$primary ?? db).$client;
const isBuilder = (value: Native) => BUILDER.some((name) => typeof value?.[name] === "function");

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
      withSession: (work, gate) =>
        db.transaction((tx: Native) => {
          const rowsOf = async (sql: string) => {
            const result = await tx.execute(sql);
            return kind === "mariadb" ? result[0] : (result.rows ?? result);
          };
          const query = inTurn(rowsOf, kind === "postgres");
          return work({ handle: handleOf(tx, gate), query, isInTransaction: true, showsStatements: true });
        }),
    };
  },

  guard(db) {
    const shape = shapeOf(clientOf(db));
    if (shape) guardedLender(shape);
    else if (!isGuarded(clientOf(db))) throw new TypeError("give Drizzle the result of `guarded(postgres(…))`");
    return db;
  },
};

function handleOf(tx: Native, gate: Gate): unknown {
  const own: Record<string | symbol, unknown> = {
    transaction: (work: Native, config?: Native) => gate.savepoint(() => work(handle), config?.isolationLevel),
    execute(query: Native) {
      const sql = textOf(query);
      // A text with a part that only Drizzle can write cannot be replaced.
      const send = (replacement?: string) =>
        tx.execute(replacement && !replacement.includes(UNKNOWN) ? replacement : query);
      return gate.run(sql, send);
    },
  };
  const handle = gated(tx, gate, own);
  return handle;
}

function gated(builder: Native, gate: Gate, own: Record<string | symbol, unknown> = {}): Native {
  const proxy = new Proxy(builder, {
    get(_, name) {
      if (Object.hasOwn(own, name)) return own[name];
      const member = builder[name];
      // The relational queries: `db.query.books.findMany()`.
      if (builder.transaction && (name === "query" || name === "_query") && member) {
        return new Proxy(member, { get: (tables, table) => tables[table] && gated(tables[table], gate) });
      }
      if (typeof member !== "function" || name === "constructor") return member;
      return (...args: unknown[]) => {
        if (PROMISE.has(name)) return (gate.run(undefined, () => builder) as Native)[name](...args);
        if (name === "execute") return gate.run(undefined, () => builder.execute(...args));
        if (name === "iterator") gate.check();
        const result = member.apply(builder, args);
        return result === builder ? proxy : isBuilder(result) ? gated(result, gate) : result;
      };
    },
  });
  return proxy;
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
  return ofChunk(query.getSQL?.());
}
