// Takes connections from pools, and wraps their public methods, so that no query inside a transaction commits by itself.

import { promisify } from "node:util";
import type { Method, Native } from "../branches/driver.js";
import { SHARED, STRAY } from "../branches/mistakes.js";
import { around } from "../branches/scopes.js";
import type { Lender } from "../branches/source.js";
import { bound, outside } from "../common/context.js";
import { NotPrepared } from "../common/errors.js";
import { shared } from "../common/shared.js";
import { ignore } from "../common/waiting.js";
import { IS_HANDLE, owners, type Wire } from "./native.js";
import { pg } from "./pg.js";
import { noteTaken } from "./taken.js";

/** One kind of pool. */
export interface Pool {
  lender(core: Native): Lender;
  guard(core: Native, wire: Wire, lender: Lender): void;
}

/** The pools and connections whose methods are wrapped. */
export const lenders = shared("lenders", () => new WeakMap<object, Lender>());

/** Gives the caller an error inside a transaction, and otherwise whatever `usual` gives. */
function checkOut(wire: Wire, usual: (callback: Method) => void, callback: Method): void {
  const state = around();
  const take: Method = (error, connection, ...rest) => {
    if (!error) noteTaken(connection, wire);
    callback(error, connection, ...rest);
  };
  if (!state) usual(bound(take));
  else if (state.phase !== "committing" || !state.decision) process.nextTick(callback, state.refuse(STRAY), undefined, ignore);
  else state.decision.catch(ignore).then(() => checkOut(wire, usual, callback));
}

/** Kysely and Drizzle have no listener on a connection that they hold, so its loss would end the process. */
export function survive(pool: Native): void {
  pool.off("acquire", listen).on("acquire", listen);
}

function listen(connection: Native): void {
  connection.off("error", ignore).on("error", ignore);
}

export const pgPool: Pool = {
  lender: (pool) => ({ acquire: () => pool.connect(), release: (client, isClosed) => client.release(isClosed) }),
  guard(pool, wire) {
    const [connect, query] = [pool.connect.bind(pool), pool.query.bind(pool)];
    const checked = (callback: Method) => checkOut(wire, connect, callback);
    const promised = promisify(checked);
    pool.connect = (callback?: Method) => (callback ? checked(callback) : promised());
    pool.query = (...args: unknown[]) => {
      const state = around();
      return !state || state.phase === "committing" ? query(...args) : pg.fail(args, state.refuse(STRAY), state);
    };
    // The pool drops an idle connection that is lost. Without a listener, it would also end the process.
    pool.on("error", ignore);
    survive(pool);
  },
};

export const mysqlPool: Pool = {
  lender: (pool) => ({
    acquire: promisify((callback: Method) => pool.getConnection(callback)),
    release: (connection, isClosed) => isClosed || connection.release(),
  }),
  guard(pool, wire) {
    const [get, release] = [pool.getConnection.bind(pool), pool.releaseConnection.bind(pool)];
    pool.getConnection = (callback: Method) => checkOut(wire, get, callback);
    // This can call `getConnection` for somebody who waits.
    pool.releaseConnection = (connection: Native) => connection[IS_HANDLE] || outside(() => release(connection));
  },
};

export const knexPool: Pool = {
  // Knex drops a connection that is closed.
  lender: (client) => ({ acquire: () => client.acquireConnection(), release: (one) => client.releaseConnection(one) }),
  guard(client, wire) {
    const acquire = client.acquireConnection.bind(client);
    const usual = (callback: Method) => acquire().then((connection: unknown) => callback(null, connection), callback);
    // Node.js warns at each call if the function for `promisify` returns a promise.
    client.acquireConnection = promisify((callback: Method) => void checkOut(wire, usual, callback));
  },
};

export const single: Pool = {
  lender: (connection) => ({ isSingle: true, acquire: async () => connection, release: ignore }),
  guard(connection, wire, lender) {
    const names = wire.methods.filter((name) => connection[name]);
    const originals = (lender.originals = Object.fromEntries(names.map((name) => [name, connection[name]])));
    for (const name of names) {
      connection[name] = (...args: Native[]) => {
        const state = around();
        if (state) return wire.fail(args, state.refuse(STRAY), state);
        if (owners.has(connection)) return wire.fail(args, new NotPrepared(SHARED));
        return originals[name].call(connection, ...args.map((one) => (typeof one === "function" ? bound(one) : one)));
      };
    }
    const { release } = connection;
    if (!release) return;
    // The application has taken it from a pool. It goes back as it came, and not before its block has ended.
    connection.release = (...args: unknown[]) => {
      const giveBack = () => {
        lenders.delete(connection);
        Object.assign(connection, originals, { release }).release(...args);
      };
      const owner = owners.get(connection);
      if (owner) owner.onEnd = giveBack;
      else outside(giveBack);
    };
  },
};
