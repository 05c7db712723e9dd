// Only a block with Drizzle as its argument gets a copy on one connection. A registered one opens its own transaction.

import type { Native } from "../branches/driver";
import { ignore } from "../common/waiting";
import { observed, type Sender } from "../drivers/builders";
import { type Lent, lent } from "../drivers/lenders";
import type { Shape } from "../drivers/shapes";

/** Until `work` has settled, its queries at `core` go to `handle`. Without `loan`, no query does. */
async function lending<R>(loan: Lent | undefined, work: () => R): Promise<Awaited<R>> {
  try {
    return await lent.run(loan, async () => await work());
  } finally {
    delete loan?.handle;
  }
}

/** Returns `Shape.wrap` for a Drizzle on the pool or connection `below`. */
export function drizzleWrap(db: Native, below: Shape): Shape["wrap"] {
  return (lend) => {
    const handle = lend();
    return onConnection(db.$primary ?? db, below.core, handle, below.wrap(() => handle));
  };
}

/** A Drizzle whose queries get `connection` from the pool `core`, in any context. `$client` is that connection. */
function onConnection(db: Native, core: object, connection: Native, $client: unknown): unknown {
  // An iterator gives its connection back with `end`.
  const handle = new Proxy(connection, { get: (_, name) => (name === "end" ? ignore : connection[name]) });
  const run = (send: () => PromiseLike<unknown>) => lending({ core, handle }, send);
  const sender: Sender = {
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
      return builder ? observed(builder, sender, true) : result;
    };
    return observed(outer, sender, true, { transaction, execute, $client });
  };
  return wrap(db);
}
