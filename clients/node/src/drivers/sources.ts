// Finds the driver for what the application registers, or passes to a block.

import { SHARED } from "../branches/mistakes";
import { NotPrepared } from "../errors";
import { shared } from "../shared";
import { drizzle } from "./drizzle";
import type { Driver, Library, Native } from "./driver";
import { kysely } from "./kysely";
import { lenders, single } from "./lenders";
import { IS_HANDLE, type Lender, nativeDriver } from "./native";
import { postgresJs } from "./postgres-js";
import { prisma } from "./prisma";
import { prisma8 } from "./prisma8";
import { sequelize } from "./sequelize";
import { guardedLender, shapeOf } from "./shapes";
import { typeorm } from "./typeorm";

export interface Source {
  driver: Driver;
  /** The same object for all connections of one pool. */
  origin: object;
  lender?: Lender;
  kind?: string;
}

const LIBRARIES: Library[] = [prisma, prisma8, drizzle, typeorm, sequelize, kysely, postgresJs];
// These messages do not show the object, which may have a password.
const UNSUPPORTED =
  "a database is a pool of pg or mysql2, an object of Prisma, TypeORM, Sequelize, Drizzle, Kysely, Knex or postgres.js, " +
  "or a `Driver`, and no promise or transaction";
const NO_ARGUMENT =
  "the argument of `at` is a pool or a connection of pg or mysql2, or Knex or Drizzle on one of them, and no promise or " +
  "transaction. Register other libraries with the option `databases` of the client";
const ROUTES =
  "`managed` sends a query to the transaction in whose context it runs. A task from a shared queue can have the context " +
  "of another request. Use `guarded`, and send queries through the handle that `at` gives";

const registered = new WeakMap<object, Source>();
const warnings = shared("warnings", () => new Set<string>());

/**
 * Returns `database`, or a copy of it, that refuses queries inside a transaction. They would commit by themselves: only
 * those of the handle that `at` gives are part of the transaction. Outside transactions, it works as before. Call it
 * where you create the database's object, and use only its result.
 */
export function guarded<D extends object>(database: D): D {
  const library = libraryOf(database);
  if (library) return library.guard(database) as D;
  const shape = shapeOf(database);
  if (!shape) throw new TypeError(UNSUPPORTED);
  guardedLender(shape);
  return database;
}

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
export function sourceOf(database: object, mayBeMock: boolean): Source | undefined {
  const shape = shapeOf(database);
  if (!shape && mayBeMock && !("withoutPlugins" in database || "then" in database)) return undefined;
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
  return { driver: nativeDriver(shape.wire, lender, shape.wrap), origin: shape.core, lender };
}

/** For a registered database. */
export function registeredSource(database: Native, mayBeMock: boolean): Source | undefined {
  const source = registered.get(database) ?? newSource(database);
  if (source) registered.set(database, source);
  else if (!mayBeMock || "then" in database) throw new TypeError(UNSUPPORTED);
  return source;
}

function newSource(database: Native): Source | undefined {
  const driver = typeof database.withSession === "function" ? database : libraryOf(database)?.driver(database);
  if (driver) return { driver, origin: database };
  const shape = shapeOf(database);
  if (!shape) return undefined;
  if (shape.core[IS_HANDLE]) throw new NotPrepared(SHARED);
  // Others must not use a single connection while a transaction has it.
  const lender = shape.pool === single ? guardedLender(shape) : shape.pool.lender(shape.core);
  return { driver: nativeDriver(shape.wire, lender, shape.wrap), origin: shape.core, lender };
}

function libraryOf(database: Native): Library | undefined {
  return database ? LIBRARIES.find((library) => library.recognises(database)) : undefined;
}
