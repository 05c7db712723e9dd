// Takes connections from pools, and wraps their public methods, so that no query inside a transaction commits by itself.

import { AsyncLocalStorage } from "node:async_hooks";
import { promisify } from "node:util";
import type { Branch } from "../branches/branch";
import type { Method, Native } from "../branches/driver";
import { SHARED, STRAY } from "../branches/mistakes";
import { around, scopes } from "../branches/scopes";
import type { Lender } from "../branches/source";
import { bound, outside } from "../common/context";
import { NotPrepared } from "../common/errors";
import { shared } from "../common/shared";
import { ignore } from "../common/waiting";
import { IS_HANDLE, type NativeSession, owners, type Wire } from "./native";
import { pg } from "./pg";
import { noteTaken } from "./taken";

/** One kind of pool. */
export interface Pool {
  lender(core: Native): Lender;
  guard(core: Native, lender: Lender, wire: Wire): void;
}

/** The pools and connections whose methods are wrapped. */
export const lenders = shared("lenders", () => new WeakMap<object, Lender>());

/** One call of a handle, whose library asks the pool or connection `core` for what the handle has already. */
export interface Lent {
  core: object;
  handle?: Native;
}

export const lent = shared("lent connections", () => new AsyncLocalStorage<Lent | undefined>());

function lentBy(lender: Lender): Native {
  const loan = lent.getStore();
  return loan && lenders.get(loan.core) === lender ? loan.handle : undefined;
}

/** The caller's block on this lender, if that routes. A registered database never does. */
function blockOn(lender: Lender): { isOpen: boolean; lend(): Native } | undefined {
  if (!lender.routes) return undefined;
  const isOwn = (branch?: Branch) => branch && lenders.get(branch.source.origin) === lender && !branch.visit.isRegistered;
  const branch = scopes().find(({ branch }) => isOwn(branch))?.branch;
  return branch && { isOpen: branch.gate.isOpen, lend: (branch.session as NativeSession).lend };
}

/** Gives the caller the connection of its block, or an error, or outside a transaction whatever `usual` gives. */
function route(lender: Lender, wire: Wire, usual: (callback: Method) => void, callback: Method): void {
  const [own, state] = [lentBy(lender), around()];
  if (own) return callback(undefined, own, own.release);
  const take: Method = (error, connection, ...rest) => {
    if (!error) noteTaken(connection, wire);
    callback(error, connection, ...rest);
  };
  if (!state) return usual(bound(take));
  const block = blockOn(lender);
  if (block?.isOpen) {
    const handle = block.lend();
    callback(undefined, handle, handle.release);
  } else if (state.phase !== "committing" || !state.decision) {
    process.nextTick(callback, state.refuse(STRAY), undefined, ignore);
  } else state.decision.catch(ignore).then(() => route(lender, wire, usual, callback));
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
  guard(pool, lender, wire) {
    const [connect, query] = [pool.connect.bind(pool), pool.query.bind(pool)];
    const routed = (callback: Method) => route(lender, wire, connect, callback);
    const promised = promisify(routed);
    pool.connect = (callback?: Method) => (callback ? routed(callback) : promised());
    pool.query = (...args: unknown[]) => {
      const [own, state] = [lentBy(lender), around()];
      if (own) return own.query(...args);
      if (!state || state.phase === "committing") return query(...args);
      const block = blockOn(lender);
      return block ? block.lend().query(...args) : pg.fail(args, state.refuse(STRAY), state);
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
  guard(pool, lender, wire) {
    const [get, release] = [pool.getConnection.bind(pool), pool.releaseConnection.bind(pool)];
    pool.getConnection = (callback: Method) => route(lender, wire, get, callback);
    const query = pool.query.bind(pool);
    // The pool would hide the callback in a command.
    pool.query = (...args: unknown[]) => {
      if (typeof args.at(-1) !== "function") return query(...args);
      const block = around() && blockOn(lender);
      const handle = lentBy(lender) ?? (block?.isOpen && block.lend());
      return handle ? handle.query(...args) : query(...args);
    };
    // This can call `getConnection` for somebody who waits.
    pool.releaseConnection = (connection: Native) => connection[IS_HANDLE] || outside(() => release(connection));
  },
};

export const knexPool: Pool = {
  // Knex drops a connection that is closed.
  lender: (client) => ({ acquire: () => client.acquireConnection(), release: (one) => client.releaseConnection(one) }),
  guard(client, lender, wire) {
    const [acquire, release] = [client.acquireConnection.bind(client), client.releaseConnection.bind(client)];
    const usual = (callback: Method) => acquire().then((connection: unknown) => callback(null, connection), callback);
    // Node.js warns at each call if the function for `promisify` returns a promise.
    client.acquireConnection = promisify((callback: Method) => void route(lender, wire, usual, callback));
    client.releaseConnection = async (connection: Native) => connection[IS_HANDLE] || release(connection);
  },
};

export const single: Pool = {
  lender: (connection) => ({ isSingle: true, acquire: async () => connection, release: ignore }),
  guard(connection, lender, wire) {
    const names = wire.methods.filter((name) => connection[name]);
    const originals = (lender.originals = Object.fromEntries(names.map((name) => [name, connection[name]])));
    for (const name of names) {
      connection[name] = (...args: Native[]) => {
        const [handle, state] = [lentBy(lender) ?? blockOn(lender)?.lend(), around()];
        if (handle) return handle[name](...args);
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
