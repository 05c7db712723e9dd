// Wraps Drizzle, so that the package sees when one of its builders runs.

import type { Native } from "../branches/driver.js";

const PROMISE = new Set<unknown>(["then", "catch", "finally"]);
// An object with one of these methods can lead to a query.
const BUILDER = ["execute", "then", "from", "values", "set", "select", "findMany"];
const READS = /^(select(Distinct(On)?)?|\$count)$/;

const isBuilder = (value: Native) => BUILDER.some((name) => typeof value?.[name] === "function");

export interface Sender {
  run(mayWrite: boolean, send: () => PromiseLike<unknown>): Promise<unknown>;
  iterate(mayWrite: boolean, open: () => AsyncGenerator): AsyncIterable<unknown>;
}

/** `own` has the members that take the place of the builder's. */
export function observed(builder: Native, sender: Sender, mayWrite: boolean, own: Native = {}): Native {
  const proxy = new Proxy(builder, {
    get(_, name) {
      if (Object.hasOwn(own, name)) return own[name];
      const member = builder[name];
      // The relational queries: `db.query.books.findMany()`.
      if (builder.transaction && (name === "query" || name === "_query") && member) {
        return new Proxy(member, { get: (tables, table) => tables[table] && observed(tables[table], sender, false) });
      }
      if (typeof member !== "function" || name === "constructor") return member;
      return (...args: unknown[]) => {
        const call = () => member.apply(builder, args);
        if (PROMISE.has(name)) return (sender.run(mayWrite, () => builder) as Native)[name](...args);
        if (name === "execute") return sender.run(mayWrite, call);
        if (name === "iterator") return sender.iterate(mayWrite, call);
        const result = call();
        if (result === builder) return proxy;
        const isRead = builder.transaction && READS.test(String(name));
        return isBuilder(result) ? observed(result, sender, mayWrite && !isRead) : result;
      };
    },
  });
  return proxy;
}
