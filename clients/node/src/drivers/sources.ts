// Finds the driver for what the application registers.

import type { Library, Native } from "../branches/driver.js";
import { SHARED } from "../branches/mistakes.js";
import type { Source } from "../branches/source.js";
import { NotPrepared } from "../common/errors.js";
import { drizzle } from "./drizzle.js";
import { kysely } from "./kysely.js";
import { single } from "./lenders.js";
import { IS_HANDLE, nativeDriver } from "./native.js";
import { postgresJs } from "./postgres-js.js";
import { prisma } from "./prisma.js";
import { prisma8 } from "./prisma8.js";
import { sequelize } from "./sequelize.js";
import { guardedLender, shapeOf } from "./shapes.js";
import { typeorm } from "./typeorm.js";

const LIBRARIES: Library[] = [prisma, prisma8, drizzle, typeorm, sequelize, kysely, postgresJs];
// It does not show the object, which may have a password.
const UNSUPPORTED =
  "a database is a pool of pg or mysql2, an object of Prisma, TypeORM, Sequelize, Drizzle, Kysely, Knex or postgres.js, " +
  "or a `Driver`, and no promise or transaction";

/** By registered database. */
export const knownSources = new WeakMap<object, Source>();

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

/** For a registered database. */
export function registeredSource(database: object): Source {
  return knownSources.getOrInsertComputed(database, newSource);
}

function newSource(database: Native): Source {
  const driver = typeof database.withSession === "function" ? database : libraryOf(database)?.driver(database);
  if (driver) return { driver, origin: database };
  const shape = shapeOf(database);
  if (!shape) throw new TypeError(UNSUPPORTED);
  if (shape.core[IS_HANDLE]) throw new NotPrepared(SHARED);
  // Others must not use a single connection while a transaction has it.
  const lender = shape.pool === single ? guardedLender(shape) : shape.pool.lender(shape.core);
  return { driver: nativeDriver(shape.wire, lender, shape.wrap), origin: shape.core, lender };
}

function libraryOf(database: Native): Library | undefined {
  return database ? LIBRARIES.find((library) => library.recognises(database)) : undefined;
}
