// Is only compiled: the published types fit those of the drivers.

import type { PostgresClient, PostgresTransactionContext } from "@prisma/orm-postgres/runtime";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { Knex } from "knex";
import type { Kysely } from "kysely";
import type * as callbacks from "mysql2";
import type * as mysql from "mysql2/promise";
import type * as pg from "pg";
import type { Sql } from "postgres";
import type * as sequelize from "sequelize";
import { type Driver, guarded, type HandleOf, type Transaction, Triumvir } from "triumvir";
import { outbox } from "triumvir";
import type { TestServer } from "triumvir/testing";
import type { DataSource, EntityManager } from "typeorm";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

export const blocksGet: [
  Same<HandleOf<pg.Pool>, pg.PoolClient>,
  Same<HandleOf<pg.Client>, pg.Client>,
  Same<HandleOf<mysql.Pool>, mysql.PoolConnection>,
  Same<HandleOf<mysql.Connection>, mysql.Connection>,
  Same<HandleOf<callbacks.Pool>, callbacks.PoolConnection>,
] = [true, true, true, true, true];

type Contract = Parameters<typeof import("@prisma/orm-postgres/runtime").default>[0]["contract"];
export const prisma8Gives: Same<HandleOf<PostgresClient<Contract>>["orm"], PostgresTransactionContext<Contract>["orm"]> = true;

type Tables = Kysely<{ t: { n: number } }>;
type Prisma = { $transaction(work: unknown): Promise<unknown>; t: { count(): Promise<number> } };

export const handlesAre: [
  Same<HandleOf<Prisma>, Prisma>,
  Same<HandleOf<DataSource>, EntityManager>,
  Same<HandleOf<sequelize.Sequelize>, sequelize.Transaction>,
  Same<HandleOf<NodePgDatabase>, NodePgDatabase>,
  Same<HandleOf<Tables>, Tables>,
  Same<HandleOf<Knex>, Knex>,
  Same<HandleOf<Sql>, Sql>,
  Same<HandleOf<Driver<Date>>, Date>,
] = [true, true, true, true, true, true, true, true];

export async function registered(pool: pg.Pool, stock: Prisma, untyped: (t: Transaction) => void): Promise<number> {
  const client = new Triumvir({ databases: { orders: guarded(pool), stock } });
  // @ts-expect-error: this database is not registered.
  await client.transact((t) => t.at("other", () => 1));
  // @ts-expect-error: this handle has no `query`.
  client.saga("order").step("reserve", (step) => step.at("stock", (db) => db.query("")));
  await client.transact((t) => client.transact(untyped, { transaction: t }));
  await client.join("").at("orders", (db) => db.query(""));
  await count(client, {} as TestServer);
  return client.transact((t) => t.at("stock", (db) => db.t.count()));
}

export async function written(all: [pg.PoolClient, Knex.Transaction, Sql, EntityManager, Tables]): Promise<void> {
  for (const one of all) await outbox(one).publish("events", { to: "orders", data: 1 }, { to: "orders", data: 2 });
  // @ts-expect-error: a message needs a destination.
  await outbox(all[0]).publish("events", { data: 1 });
  await outbox(all[0], { notBefore: new Date() }).start("order", 1);
  // @ts-expect-error: a date is no option.
  outbox(all[0], new Date());
}

export async function count(triumvir: Triumvir, server: TestServer): Promise<number> {
  server.attach(triumvir);
  // @ts-expect-error: the input has another type.
  await triumvir.saga<{ item: string }>("order").start(1, { item: 7 });
  // @ts-expect-error: only the service that commits adds parts.
  triumvir.join("").add("events", {});
  const { rows } = await triumvir.transact((t) => t.at("orders", (db: pg.PoolClient) => db.query<{ n: number }>("")));
  return rows[0].n;
}
