// Recognises pg and mysql2, also below Knex and Drizzle. By properties and not by class, so that none is imported.

import type { Native } from "../branches/driver.js";
import type { Lender } from "../branches/source.js";
import { knexPool, lenders, mysqlPool, pgPool, type Pool, single } from "./lenders.js";
import { mysql2 } from "./mysql2.js";
import { IS_HANDLE, type Wire } from "./native.js";
import { pg } from "./pg.js";

export interface Shape {
  /** The pool or connection below all wrappers. */
  core: Native;
  wire: Wire;
  pool: Pool;
  /** Makes the block's argument from handles of the connection. */
  wrap(lend: () => Native): unknown;
}

const KNEX_DRIVERS: Partial<Record<string, Wire>> = { pg, mysql2 };

const same = (lend: () => Native) => lend();
const promised = (lend: () => Native) => lend().promise();

export function shapeOf(given: Native): Shape | undefined {
  if (!given) return undefined;
  if (given.withUserParams) return ofKnex(given);
  if (given.$client) return shapeOf((given.$primary ?? given).$client);
  if (given.connect && typeof given.totalCount === "number") return { core: given, wire: pg, pool: pgPool, wrap: same };
  if (given.getTypeParser && given.query) return { core: given, wire: pg, pool: single, wrap: same };
  const core = [given, given.pool, given.connection].find((one) => one?.promise && one.execute && one.config);
  return (
    core && {
      core,
      wire: mysql2,
      pool: core.getConnection ? mysqlPool : single,
      wrap: core === given ? same : promised,
    }
  );
}

/** Wraps the methods of its pool or connection, unless that is done. */
export function guardedLender({ core, wire, pool }: Shape): Lender {
  let lender = lenders.get(core);
  if (!lender) {
    lenders.set(core, (lender = pool.lender(core)));
    pool.guard(core, wire, lender);
  }
  return lender;
}

function ofKnex(knex: Native): Shape | undefined {
  const wire = KNEX_DRIVERS[knex.client?.driverName];
  if (!wire || knex.isTransaction) return undefined;
  const wrap = (lend: () => Native) => {
    // The copy has a client of its own.
    const copy = knex.withUserParams(knex.userParams);
    const own = { acquireConnection: async () => lend(), releaseConnection: async () => {}, [IS_HANDLE]: true };
    Object.assign(copy.client, own);
    return copy;
  };
  return { core: knex.client, wire, pool: knexPool, wrap };
}
