// postgres.js. Its queries are lazy, and may be fragments of others. So each passes the gate when it is awaited.

import { type Library, type Method, type Native, oneByOne } from "../branches/driver.js";
import { noteOpened, opening, refuseEarlierWrite, refuseStray } from "../branches/scopes.js";
import { ignore } from "../common/waiting.js";
import { Level } from "./levels.js";

const IS_GUARDED = Symbol.for("triumvir.guard");
const PROMISE = new Set<unknown>(["then", "catch", "finally"]);
const STREAMS = new Set<unknown>(["cursor", "forEach", "readable", "writable"]);
const QUERIES = new Set<unknown>(["unsafe", "file", "batch"]);

/** What happens when a query starts. */
interface Hooks {
  run(query: Native, sql?: string, values?: unknown): Promise<unknown>;
  check(sql?: string): void;
}

export const isGuarded = (sql: Native): boolean => Boolean(sql[IS_GUARDED]);

export const postgresJs: Library = {
  recognises: (sql) => typeof sql === "function" && typeof sql.unsafe === "function" && typeof sql.end === "function",

  driver: (sql) => ({
    kind: "postgres",
    withSession(work, gate) {
      noteOpened(sql);
      return sql.begin((tx: Native) => {
        const query = oneByOne((text) => tx.unsafe(text), true);
        return work({ handle: handleOf(tx, new Level(gate)), query, isInTransaction: true, showsStatements: true });
      });
    },
  }),

  guard(sql) {
    const own = {
      [IS_GUARDED]: true,
      begin: async (...args: unknown[]) => (refuseStray(), sql.begin(...(opening() ? args : args.map(withTaken)))),
      reserve: async (...args: unknown[]) => (refuseStray(), sql.reserve(...args).then(opening() ? undefined : taken)),
      notify: async (...args: unknown[]) => (refuseStray(), sql.notify(...args)),
    };
    return hooked(sql, { run: async (query) => (refuseStray(), query), check: refuseStray }, own);
  },
};

/** Guards a transaction or a connection that the application has for itself. */
function taken(sql: Native): unknown {
  const run = async (query: Native, text?: string) => (refuseEarlierWrite(text), query);
  const nested = (name: string) => [name, (...args: unknown[]) => sql[name](...args.map(withTaken))];
  const own = Object.fromEntries(["begin", "savepoint"].filter((name) => sql[name]).map(nested));
  return hooked(sql, { run, check: refuseEarlierWrite }, own);
}

function withTaken(work: unknown): unknown {
  return typeof work === "function" ? (sql: Native) => work(taken(sql)) : work;
}

function handleOf(tx: Native, level: Level): unknown {
  const run = (query: Native, sql?: string, values?: unknown) =>
    level.run(true, sql, (replacement) => (replacement ? tx.unsafe(replacement) : query), { values });
  const begin = (...args: Native[]) => {
    const isolation = /isolation level (serializable|\w+ \w+)/i.exec(args.length > 1 ? args[0] : "")?.[1];
    const work = (inner: Level) => {
      const result = args.at(-1)(handleOf(tx, inner));
      return Array.isArray(result) ? Promise.all(result) : result;
    };
    return level.transaction(work, isolation);
  };
  const rollback = () => run(undefined, "ROLLBACK");
  const prepare = () => run(undefined, "PREPARE TRANSACTION");
  const check = () => (level.use(true), level.gate.check());
  return hooked(tx, { run, check }, { begin, savepoint: begin, rollback, prepare });
}

function hooked(sql: Native, hooks: Hooks, own: Record<string | symbol, unknown>): Native {
  return new Proxy(sql, {
    apply(_, __, [strings, ...values]) {
      const query = sql(strings, ...values);
      return strings?.raw ? lazy(query, hooks, () => textOf(query, strings), values) : query;
    },
    get(_, name) {
      if (Object.hasOwn(own, name)) return own[name];
      if (!QUERIES.has(name) || !sql[name]) return sql[name];
      return (...args: Native[]) =>
        lazy(sql[name](...args), hooks, () => (name === "unsafe" ? args[0] : undefined), args[1]);
    },
  });
}

function lazy(query: Native, hooks: Hooks, text: () => string | undefined, values: unknown): Native {
  let result: Native;
  const started = () => (result ??= hooks.run(query, text(), values));
  const proxy = new Proxy(query, {
    get(_, name) {
      const member: Method = query[name];
      if (typeof member !== "function" || name === "constructor") return member;
      return (...args: unknown[]) => {
        if (PROMISE.has(name)) return started()[name](...args);
        if (name === "execute") return (started().catch(ignore), proxy);
        if (STREAMS.has(name)) hooks.check(text());
        const returned = member.apply(query, args);
        return returned === query ? proxy : returned;
      };
    },
  });
  return proxy;
}

/** Only version 4 can write a template's fragments. Without them, the text must not be replaced. */
function textOf(query: Native, strings: string[]): string | undefined {
  if (strings.length === 1) return strings[0];
  if (/^\s*(select|insert|update|delete|with)\b/i.test(strings[0])) return strings.join("?");
  return query.text ?? (/^\s*(lock|set\s+local)\b/i.test(strings[0]) ? strings.join("?") : undefined);
}
