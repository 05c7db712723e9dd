// Each library that can be registered on this run's server, set up as the manual shows, behind one interface.

import { readFileSync } from "node:fs";
import { getPrismaClient } from "@prisma/client/runtime/client";
import knex from "knex";
import { Kysely, MysqlDialect, PostgresDialect, sql } from "kysely";
import mysql from "mysql2";
import postgres from "postgres";
import { DataTypes, Sequelize } from "sequelize";
import * as triumvir from "triumvir";
import { DataSource, EntitySchema } from "typeorm";
import { DATABASES, insert, isMysql, newPool, rowsOf, settings } from "./server.mjs";

export const { drizzle } = await import(isMysql ? "drizzle-orm/mysql2" : "drizzle-orm/node-postgres");
const { drizzle: drizzleOnPostgresJs } = isMysql ? {} : await import("drizzle-orm/postgres-js");
const core = await import(isMysql ? "drizzle-orm/mysql-core" : "drizzle-orm/pg-core");
const adapters = await import(isMysql ? "@prisma/adapter-mariadb" : "@prisma/adapter-pg");

// prisma.json has what `prisma generate` writes for the schema in it. That program is too large to install for the tests.
const provider = isMysql ? "mysql" : "postgresql";
const compiler = `@prisma/client/runtime/query_compiler_fast_bg.${provider}`;
const PrismaClient = getPrismaClient({
  ...JSON.parse(readFileSync(new URL("prisma.json", import.meta.url)))[provider],
  compilerWasm: {
    importName: "./query_compiler_fast_bg.js",
    getRuntime: () => import(`${compiler}.mjs`),
    async getQueryCompilerWasmModule() {
      const { wasm } = await import(`${compiler}.wasm-base64.mjs`);
      return new WebAssembly.Module(Buffer.from(wasm, "base64"));
    },
  },
});

const { default: prisma8 } = isMysql ? {} : await import("@prisma/orm-postgres/runtime");
const contracts = isMysql ? undefined : await import("@prisma/orm-postgres/contract-builder");
const contract = contracts?.defineContract(
  { requiredCapabilities: [...contracts.postgres15, ...contracts.postgresDriver] },
  ({ field, model, type }) => ({ models: { t: model("t", { fields: { n: field.column(type.Int()).id() } }) } }),
);
export const newPrisma8 = (options) => prisma8({ contract, log: { info() {}, warn() {}, error() {} }, ...options });

/** Prisma 8 is guarded by its pool. */
export const guarded = (db) => (db.contract ? db : triumvir.guarded(db));

export const table = isMysql
  ? core.mysqlTable("t", { n: core.int().primaryKey() })
  : core.pgTable("t", { n: core.integer().primaryKey() });
let savepoints = 0;
const same = (rows) => rows;
const destroy = (db) => db.destroy();
const builder = { transaction: (db, work) => db.transaction(work) };
const ofDrizzle = {
  ...builder,
  run: (db, text) => db.execute(text),
  write: (db, n) => db.insert(table).values({ n }),
  close: (db) => (db.$client.unsafe ? db.$client.end({ timeout: 0 }) : db.$client.end()),
};
const newPostgresJs = (name, user) => postgres({ ...settings(name, user), onnotice() {} });

export const LIBRARIES = {
  [isMysql ? "mysql2" : "pg"]: {
    open: newPool,
    run: (db, text) => db.query(text),
    rows: rowsOf,
    write: (db, n) => db.query(`insert into t values (${isMysql ? "?" : "$1"})`, [n]),
    close: (db) => db.end(),
    async transaction(db, work) {
      await db.query("begin");
      try {
        await work(db);
      } catch (error) {
        await db.query("rollback");
        throw error;
      }
      await db.query("commit");
    },
  },
  Prisma: {
    open: (name, user, options) =>
      new PrismaClient({
        ...options,
        adapter: isMysql
          ? new adapters.PrismaMariaDb({ ...settings(name, user), minimumIdle: 1 }, { useTextProtocol: true })
          : new adapters.PrismaPg(settings(name, user)),
      }),
    run: async (db, text) => db[/^(select|show)/.test(text) ? "$queryRawUnsafe" : "$executeRawUnsafe"](text),
    rows: same,
    write: (db, n) => db.t.create({ data: { n } }),
    transaction: (db, work) => db.$transaction(work),
    close: (db) => db.$disconnect(),
  },
  TypeORM: {
    ...builder,
    open(name, user) {
      const entities = [new EntitySchema({ name: "t", columns: { n: { type: "int", primary: true } } })];
      const { user: username, ...rest } = settings(name, user);
      return new DataSource({ type: isMysql ? "mysql" : "postgres", ...rest, username, entities }).initialize();
    },
    run: (db, text) => db.query(text),
    rows: same,
    write: (db, n) => db.getRepository("t").save({ n }),
    close: destroy,
  },
  Sequelize: {
    open(name, user) {
      const server = {
        host: process.env.PGHOST,
        port: process.env.PGPORT,
        ...settings(name, user),
      };
      const db = new Sequelize({
        ...server,
        username: server.user,
        dialect: isMysql ? "mysql" : "postgres",
        logging: false,
      });
      db.define("t", { n: { type: DataTypes.INTEGER, primaryKey: true } }, { tableName: "t", timestamps: false });
      return db;
    },
    run: (transaction, text) => transaction.sequelize.query(text, { transaction }),
    direct: (db, text) => db.query(text),
    rows: ([rows]) => [rows].flat(),
    write: (transaction, n) => transaction.sequelize.models.t.create({ n }, { transaction }),
    transaction: (transaction, work) => transaction.sequelize.transaction({ transaction }, work),
    close: (db) => db.close(),
  },
  Drizzle: { ...ofDrizzle, open: (name, user) => drizzle({ client: newPool(name, user) }), rows: rowsOf },
  Kysely: {
    open: (name, user) =>
      new Kysely({
        dialect: isMysql
          ? new MysqlDialect({ pool: mysql.createPool(settings(name, user)) })
          : new PostgresDialect({ pool: guarded(newPool(name, user)) }),
      }),
    run: (db, text) => sql.raw(text).execute(db),
    rows: rowsOf,
    write: (db, n) => db.insertInto("t").values({ n }).execute(),
    async transaction(db, work) {
      if (!db.isTransaction) return db.transaction().execute(work);
      // Kysely cannot nest its transactions.
      const name = `inner_${savepoints++}`;
      await sql.raw(`savepoint ${name}`).execute(db);
      await work(db).catch(async (error) => {
        await sql.raw(`rollback to savepoint ${name}`).execute(db);
        throw error;
      });
    },
    close: destroy,
  },
  Knex: {
    ...builder,
    open: (name, user) =>
      knex({ client: isMysql ? "mysql2" : "pg", connection: settings(name, user), log: { warn() {} } }),
    run: (db, text) => db.raw(text),
    rows: rowsOf,
    write: (db, n) => db("t").insert({ n }),
    close: destroy,
  },
  ...(!isMysql && {
    "Prisma 8": {
      ...builder,
      open(name, user, options) {
        const pool = guarded(newPool(name, user));
        return Object.assign(newPrisma8({ pg: pool, ...options }), { pool });
      },
      async run(db, text) {
        const raw = (text) => db.raw.sql(Object.assign([text], { raw: [text] }));
        const [, setting] = /^show (\S+)$/.exec(text) ?? [];
        if (!setting && !/^select [^;]*$/.test(text)) return db.execute(raw(text).affectedCount().build());
        // Prisma must know the columns.
        const json = `select to_json(r)::text as json from (${setting ? `select current_setting('${setting}')` : text}) r`;
        const rows = await db.query(raw(json).returnsRow({ json: "pg/text@1" }).build());
        return rows.map((row) => JSON.parse(row.json));
      },
      rows: same,
      write: async (db, n) => db.orm.public.t.create({ n }),
      close: (db) => db.close().then(() => db.pool.end()),
    },
    "postgres.js": {
      open: newPostgresJs,
      run: (sql, text) => sql.unsafe(text),
      rows: same,
      write: (sql, n) => sql`insert into t ${sql({ n })} ${sql`returning n`}`,
      transaction: (sql, work) => sql.begin(work),
      close: (sql) => sql.end({ timeout: 0 }),
    },
    "Drizzle on postgres.js": {
      ...ofDrizzle,
      open: (name, user) => drizzleOnPostgresJs({ client: guarded(newPostgresJs(name, user)) }),
      rows: same,
    },
  }),
};

/** The option `databases` of a client. */
export async function openAll(library, user) {
  const open = async (name) => [name, guarded(await library.open(name, user))];
  return Object.fromEntries(await Promise.all(DATABASES.map(open)));
}

export const stray = (library, db, n) => (library.direct ? library.direct(db, insert(n)) : library.write(db, n));
