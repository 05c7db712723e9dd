// Guards the connections that the application has taken from a pool for itself. A library may keep one in its own
// context, and send the writes of a distributed transaction to it.

import type { Method, Native } from "../branches/driver.js";
import { earlierWrite, opening } from "../branches/scopes.js";
import { bound } from "../common/context.js";
import { shared } from "../common/shared.js";
import { owners, type Wire } from "./native.js";

/** By the connections whose methods are wrapped: whether the application was the last to take it, and not a branch. */
const isTaken = shared("taken connections", () => new WeakMap<object, boolean>());

/** The caller has got `connection` from a guarded pool. */
export function noteTaken(connection: Native, wire: Wire): void {
  const branch = opening();
  if (branch) branch.connection = connection;
  if (!isTaken.has(connection)) {
    if (branch) return;
    for (const name of wire.methods) if (connection[name]) guard(connection, name, wire);
  }
  isTaken.set(connection, !branch);
}

function guard(connection: Native, name: string, wire: Wire): void {
  const method = connection[name];
  connection[name] = function (...args: Native[]) {
    if (!isTaken.get(connection) || owners.has(connection)) return method.apply(this, args);
    const [given] = args;
    const sql = given?.text ?? given?.sql ?? given?.cursor?.text ?? given;
    const refusal = earlierWrite(sql);
    if (refusal) return wire.fail(args, refusal);
    const own = (callback: Method) => bound(name === "prepare" ? withGuardedStatement(callback, sql, wire) : callback);
    return method.call(this, ...args.map((one) => (typeof one === "function" ? own(one) : one)));
  };
}

/** Wraps the callback of mysql2's `prepare`, because its statement runs past the methods of the connection. */
function withGuardedStatement(callback: Method, sql: unknown, wire: Wire): Method {
  return (error, statement) => {
    // The connection hands out the same statement again.
    if (statement && !Object.hasOwn(statement, "execute")) {
      const execute = statement.execute.bind(statement);
      statement.execute = (...args: unknown[]) => {
        const refusal = earlierWrite(sql);
        return refusal ? wire.fail(args, refusal) : execute(...args);
      };
    }
    return callback(error, statement);
  };
}
