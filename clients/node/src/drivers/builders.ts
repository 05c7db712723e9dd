// Wraps Drizzle, so that the package sees when one of its builders runs.

import { ignore } from "../waiting";
import type { Native } from "./driver";
import { lending } from "./lenders";

const PROMISE = new Set<unknown>(["then", "catch", "finally"]);
// An object with one of these methods can lead to a query.
const BUILDER = ["execute", "then", "from", "values", "set", "select", "findMany"];
const READS = /^(select(Distinct(On)?)?|\$count)$/;

const isBuilder = (value: Native) => BUILDER.some((name) => typeof value?.[name] === "function");

export interface Runner {
  run(mayWrite: boolean, send: () => PromiseLike<unknown>): Promise<unknown>;
  iterate(mayWrite: boolean, open: () => AsyncGenerator): AsyncIterable<unknown>;
}

/** `own` has the members that take the place of the builder's. */
export function observed(builder: Native, runner: Runner, mayWrite: boolean, own: Native = {}): Native {
  const proxy = new Proxy(builder, {
    get(_, name) {
      if (Object.hasOwn(own, name)) return own[name];
      const member = builder[name];
      // The relational queries: `db.query.books.findMany()`.
      if (builder.transaction && (name === "query" || name === "_query") && member) {
        return new Proxy(member, { get: (tables, table) => tables[table] && observed(tables[table], runner, false) });
      }
      if (typeof member !== "function" || name === "constructor") return member;
      return (...args: unknown[]) => {
        const call = () => member.apply(builder, args);
        if (PROMISE.has(name)) return (runner.run(mayWrite, () => builder) as Native)[name](...args);
        if (name === "execute") return runner.run(mayWrite, call);
        if (name === "iterator") return runner.iterate(mayWrite, call);
        const result = call();
        if (result === builder) return proxy;
        const isRead = builder.transaction && READS.test(String(name));
        return isBuilder(result) ? observed(result, runner, mayWrite && !isRead) : result;
      };
    },
  });
  return proxy;
}

/** A Drizzle whose queries get `connection` from the pool `core`, in any context. `$client` is that connection. */
export function onConnection(db: Native, core: object, connection: Native, $client: unknown): unknown {
  // An iterator gives its connection back with `end`.
  const handle = new Proxy(connection, { get: (_, name) => (name === "end" ? ignore : connection[name]) });
  const run = (send: () => PromiseLike<unknown>) => lending({ core, handle }, send);
  const runner: Runner = {
    run: (_, send) => run(send),
    iterate(_, open) {
      const rows: Native = open();
      const step = (name: string) => (value: unknown) => run(() => rows[name](value));
      return Object.assign(Object.create(rows), {
        next: step("next"),
        return: step("return"),
        throw: step("throw"),
      });
    },
  };
  const wrap = (outer: Native): unknown => {
    const transaction = (work: Native, config: unknown) =>
      run(() => outer.transaction((tx: Native) => lending(undefined, () => work(wrap(tx))), config));
    // For MySQL, it runs at once. For PostgreSQL, it returns a builder.
    const execute = (...args: unknown[]) => {
      let builder: unknown;
      const result = run(async () => {
        const returned = outer.execute(...args);
        if (returned instanceof Promise) return returned;
        builder = returned;
      });
      return builder ? observed(builder, runner, true) : result;
    };
    return observed(outer, runner, true, { transaction, execute, $client });
  };
  return wrap(db);
}
