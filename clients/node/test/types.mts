// Is only compiled: the published types fit those of the drivers.

import type { Knex } from "knex";
import type * as callbacks from "mysql2";
import type * as mysql from "mysql2/promise";
import type * as pg from "pg";
import { type ConnectionOf, managed, type Triumvir } from "triumvir";
import type { Fake } from "triumvir/testing";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

export const blocksGet: [
  Same<ConnectionOf<pg.Pool>, pg.PoolClient>,
  Same<ConnectionOf<pg.Client>, pg.Client>,
  Same<ConnectionOf<mysql.Pool>, mysql.PoolConnection>,
  Same<ConnectionOf<mysql.Connection>, mysql.Connection>,
  Same<ConnectionOf<callbacks.Pool>, callbacks.PoolConnection>,
  Same<ConnectionOf<Knex>, Knex>,
] = [true, true, true, true, true, true];

export async function count(triumvir: Triumvir, pool: pg.Pool, fake: Fake): Promise<number> {
  // @ts-expect-error: the input has another type.
  await triumvir.saga<{ item: string }>("order").start(1, { item: 7 });
  // @ts-expect-error: only the service that commits adds parts.
  triumvir.join(fake.committed[0].id).add("events", {});
  const { rows } = await triumvir.transact((t) => t.at("orders", managed(pool), (db) => db.query<{ n: number }>("")));
  return rows[0].n;
}
