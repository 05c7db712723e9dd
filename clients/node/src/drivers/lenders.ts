// Replaces methods of one pool or connection, so that no query inside a transaction commits by itself.

import { promisify } from "node:util";
import { bound, outside, scopes } from "../context";
import { NotPrepared } from "../errors";
import type { State } from "../state";
import { ignore } from "../waiting";
import { type Branch, type Driver, IS_HANDLE, type Lender, type Method, type Native, owners } from "./branch";
import { SHARED, STRAY } from "./mistakes";
import { postgres } from "./postgres";

/** The pools and connections whose methods are replaced. */
export const lenders = new WeakMap<object, Lender>();

/** The caller's block on this lender. */
function branchOn(lender: Lender): Branch | undefined {
  return scopes().find(({ branch }) => branch?.lender === lender)?.branch;
}

/** The caller's transaction. A saga's call promises no atomicity. */
function around(): State | undefined {
  return scopes().find(({ state }) => !state.step?.isCall)?.state;
}

/** Gives the caller the connection of its block, or an error, or outside a transaction whatever `usual` gives. */
function route(lender: Lender, usual: (callback: Method) => void, callback: Method): void {
  const state = around();
  if (!state) return usual(bound(callback));
  const branch = branchOn(lender);
  if (branch?.isActive) callback(undefined, branch.handle, branch.handle.release);
  else if (state.phase !== "committing" || !state.decision)
    process.nextTick(callback, state.refuse(STRAY), undefined, ignore);
  else state.decision.catch(ignore).then(() => route(lender, usual, callback));
}

export function pgPool(pool: Native): Lender {
  const [connect, query] = [pool.connect.bind(pool), pool.query.bind(pool)];
  const lender: Lender = { acquire: connect, release: (client, isClosed) => client.release(isClosed) };
  const routed = (callback: Method) => route(lender, connect, callback);
  const promised = promisify(routed);
  pool.connect = (callback?: Method) => (callback ? routed(callback) : promised());
  pool.query = (...args: unknown[]) => {
    const state = around();
    if (!state || state.phase === "committing") return query(...args);
    const branch = branchOn(lender);
    return branch ? branch.handle.query(...args) : postgres.fail(args, state.refuse(STRAY), state);
  };
  // The pool drops an idle connection that is lost. Without a listener, it would also end the process.
  pool.on("error", ignore);
  return lender;
}

export function mysqlPool(pool: Native): Lender {
  const [get, release] = [pool.getConnection.bind(pool), pool.releaseConnection.bind(pool)];
  const lender: Lender = { acquire: promisify(get), release: (connection) => connection.release() };
  pool.getConnection = (callback: Method) => route(lender, get, callback);
  // This can call `getConnection` for somebody who waits.
  pool.releaseConnection = (connection: Native) => connection[IS_HANDLE] || outside(() => release(connection));
  return lender;
}

export function knexPool(client: Native): Lender {
  const [acquire, release] = [client.acquireConnection.bind(client), client.releaseConnection.bind(client)];
  const lender: Lender = {
    acquire,
    release(connection, isClosed) {
      if (isClosed) connection.__knex__disposed = "closed at the end of a block";
      release(connection);
    },
  };
  const usual = (callback: Method) => acquire().then((connection: unknown) => callback(null, connection), callback);
  client.acquireConnection = promisify((callback: Method) => route(lender, usual, callback));
  client.releaseConnection = async (connection: Native) => connection[IS_HANDLE] || release(connection);
  return lender;
}

export function single(connection: Native, driver: Driver): Lender {
  const names = driver.methods.filter((name) => connection[name]);
  const originals = Object.fromEntries(names.map((name) => [name, connection[name]]));
  const lender: Lender = { isSingle: true, originals, acquire: async () => connection, release: ignore };
  for (const name of names) {
    connection[name] = (...args: Native[]) => {
      const [branch, state] = [branchOn(lender), around()];
      if (branch) return branch.handle[name](...args);
      if (state) return driver.fail(args, state.refuse(STRAY), state);
      if (owners.has(connection)) return driver.fail(args, new NotPrepared(SHARED));
      return originals[name].call(connection, ...args.map((one) => (typeof one === "function" ? bound(one) : one)));
    };
  }
  const { release } = connection;
  if (!release) return lender;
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
  return lender;
}
