// Finds the driver for what the application passes to a block.

import type { Engine } from "../branches/fate";
import { SHARED } from "../branches/mistakes";
import type { Source } from "../branches/source";
import { NotPrepared } from "../common/errors";
import { shared } from "../common/shared";
import { lenders, single } from "../drivers/lenders";
import { IS_HANDLE, nativeDriver } from "../drivers/native";
import { guardedLender, shapeOf } from "../drivers/shapes";
import { fixtureOf } from "../transaction/runner";
import { drizzleWrap } from "./drizzle";

// It does not show the object, which may have a password.
const NO_ARGUMENT =
  "the argument of `at` is a pool or a connection of pg or mysql2, or Knex or Drizzle on one of them, and no promise or " +
  "transaction. Register other libraries with the option `databases` of the client";
const ROUTES =
  "`managed` sends a query to the transaction in whose context it runs. A task from a shared queue can have the context " +
  "of another request. Use `guarded`, and send queries through the handle that `at` gives";

const warnings = shared("warnings", () => new Set<string>());

/**
 * As `guarded`, for pg, mysql2, Knex and Drizzle. But inside a block that has `database` as its argument, all its queries
 * use the block's connection. Prefer `guarded`: a task from a shared queue can run in the block of another request.
 */
export function managed<D extends object>(database: D): D {
  const shape = shapeOf(database);
  if (!shape) throw new TypeError(NO_ARGUMENT);
  guardedLender(shape).routes = true;
  if (!warnings.has(ROUTES)) process.emitWarning(ROUTES, "TriumvirWarning");
  warnings.add(ROUTES);
  return database;
}

/** For the argument of a block. */
export function sourceOf(database: object, participant: string, cluster: Engine): Source | undefined {
  const shape = shapeOf(database);
  if (!shape && cluster.standIn && !("withoutPlugins" in database || "then" in database)) return undefined;
  if (!shape) throw new TypeError(NO_ARGUMENT);
  if (shape.core[IS_HANDLE]) throw new NotPrepared(SHARED);
  if (!lenders.has(shape.core)) {
    // Now it would be too late for the queries before this block.
    if (shape.pool !== single) {
      throw new TypeError("wrap the pool in `guarded(…)` or `managed(…)` where you create it, or register it");
    }
    guardedLender(shape).routes = true;
  }
  const lender = guardedLender(shape);
  const wrap = Object(database).$client ? drizzleWrap(database, shape) : shape.wrap;
  const enclosed = fixtureOf(cluster)?.passed(participant, { ...shape, wrap });
  return enclosed ?? { driver: nativeDriver(shape.wire, lender, wrap), origin: shape.core, lender };
}
