// Recognises what the application passes as a database. By properties and not by class, so that no driver is imported.

import { NotPrepared } from "../errors";
import { type Driver, IS_HANDLE, type Lender, type Native } from "./branch";
import { knexPool, lenders, mysqlPool, pgPool, single } from "./lenders";
import { SHARED } from "./mistakes";
import { mysql } from "./mysql";
import { postgres } from "./postgres";

/** What a block gets: a connection for a pool, and otherwise an object like the one that was passed. */
export type ConnectionOf<D> = D extends { getConnection(): Promise<infer C> }
  ? C
  : D extends { getConnection(callback: (error: Native, connection: infer C) => Native): void }
    ? C
    : D extends { totalCount: number; connect(callback: (error: Native, client: infer C, done: Native) => void): void }
      ? NonNullable<C>
      : D;

export interface Source {
  driver: Driver;
  lender: Lender;
  /** Makes the block's argument. */
  wrap(handle: Native): unknown;
}

interface Shape extends Omit<Source, "lender"> {
  /** The pool or connection below all wrappers. */
  core: Native;
  lend(core: Native, driver: Driver): Lender;
}

const KNEX_DRIVERS: Partial<Record<string, Driver>> = { pg: postgres, mysql2: mysql };
// It does not show the object, which may have a password.
const UNSUPPORTED =
  "a database is a pool or a connection of pg or mysql2, or Knex or Drizzle on one of them, and no promise or " +
  "transaction. For Kysely, pass its pool";

/**
 * Makes a pool or a connection of pg or mysql2, Knex or Drizzle ready for `at`, and returns it. Call it where you create it.
 *
 * Inside its block, all its queries use the block's connection. Elsewhere in a transaction, they are refused: they would
 * commit by themselves. Outside transactions, it works as before.
 */
export function managed<D extends object>(database: D): D {
  const shape = shapeOf(database);
  if (!shape) throw new TypeError(UNSUPPORTED);
  lenderOf(shape);
  return database;
}

export function sourceOf(database: object, mayBeMock: boolean): Source | undefined {
  const shape = shapeOf(database);
  if (!shape && mayBeMock && !("getExecutor" in database || "then" in database)) return undefined;
  if (!shape) throw new TypeError(UNSUPPORTED);
  if (shape.core[IS_HANDLE]) throw new NotPrepared(SHARED);
  // Now it would be too late for the queries before this block.
  if (shape.lend !== single && !lenders.has(shape.core)) {
    throw new TypeError("wrap the pool in `managed(…)` where you create it, so that none of its queries commits alone");
  }
  return { driver: shape.driver, lender: lenderOf(shape), wrap: shape.wrap };
}

function lenderOf({ core, driver, lend }: Shape): Lender {
  let lender = lenders.get(core);
  if (!lender) lenders.set(core, (lender = lend(core, driver)));
  return lender;
}

const same = (handle: Native) => handle;
const promised = (handle: Native) => handle.promise();

function shapeOf(given: Native): Shape | undefined {
  if (!given) return undefined;
  if (given.withUserParams) return ofKnex(given);
  if (given.$client) return ofDrizzle(given.$primary ?? given);
  if (given.connect && typeof given.totalCount === "number")
    return { core: given, driver: postgres, lend: pgPool, wrap: same };
  if (given.connectionParameters) return { core: given, driver: postgres, lend: single, wrap: same };
  const core = [given, given.pool, given.connection].find((one) => one?.promise && one.execute && one.config);
  return (
    core && {
      core,
      driver: mysql,
      lend: core.getConnection ? mysqlPool : single,
      wrap: core === given ? same : promised,
    }
  );
}

function ofKnex(knex: Native): Shape | undefined {
  const driver = KNEX_DRIVERS[knex.client?.driverName];
  if (!driver || knex.isTransaction) return undefined;
  const wrap = (handle: Native) => {
    // The copy has a client of its own.
    const copy = knex.withUserParams(knex.userParams);
    Object.assign(copy.client, { acquireConnection: async () => handle, [IS_HANDLE]: true });
    return copy;
  };
  return { core: knex.client, driver, lend: knexPool, wrap };
}

function ofDrizzle(db: Native): Shape | undefined {
  const below = shapeOf(db.session?.client);
  if (!below) return undefined;
  const wrap = (handle: Native) => {
    const client = below.wrap(handle);
    const session = Object.assign(Object.create(db.session), { client });
    const copy = new db.constructor(db.dialect, session, session.schema, db.mode);
    return Object.assign(copy, { $client: db.$client === db.session.client ? client : handle, $cache: db.$cache });
  };
  return { ...below, wrap };
}
