// Inserts a row of the outbox with each library. Its texts are always parameters.
//
// Without autocommit, a pool of MariaDB or MySQL would take the connection back with the row uncommitted, and the next
// ROLLBACK there would undo it. So a row that is written to a pool is committed here, or refused.

import { promisify } from "node:util";
import type { Method, Native } from "../branches/driver";
import { scopes } from "../branches/scopes";
import { raw } from "./kysely";
import { IS_HANDLE } from "./native";
import { UNLIMITED } from "./prisma";
import { shapeOf } from "./shapes";

// A flag in the status of MariaDB and MySQL.
const AUTOCOMMIT = 2;
const TABLE = "triumvir_outbox";
const INSERT = `INSERT INTO ${TABLE} (at, part) VALUES`;
const NO_AUTOCOMMIT = "autocommit is off, so nothing would commit this row: give `outbox` a transaction of Kysely";

/** Returns nothing if `db` is of no library that the package knows. */
export function insertRow(db: Native, at: string, part: string): PromiseLike<unknown> | undefined {
  const has = (...methods: string[]) => methods.every((name) => typeof db?.[name] === "function");
  const values = [at, part];
  // Prisma, whose models can have any other name.
  if (has("$executeRaw")) {
    const insert = (own: Native) => own.$executeRaw`INSERT INTO triumvir_outbox (at, part) VALUES (${at}, ${part})`;
    // A transaction has no `$extends`.
    const isPool = has("$extends") && (db._activeProvider ?? "mysql") === "mysql";
    return isPool ? db.$transaction(insert, UNLIMITED) : insert(db);
  }
  // Prisma 8
  if (has("execute", "toSql") && db.raw?.sql) {
    const insert = db.raw.sql`INSERT INTO triumvir_outbox (at, part) VALUES (${at}, ${part})`;
    return db.execute(insert.affectedCount().build());
  }
  // postgres.js
  if (has("call", "unsafe")) return db`INSERT INTO triumvir_outbox (at, part) VALUES (${at}, ${part})`;
  // Knex
  if (has("call", "raw")) {
    const isPool = /mysql|mariadb/.test(db.client?.dialect) && !db.isTransaction && !db.client[IS_HANDLE];
    return isPool ? aloneInKnex(db, values) : db.raw(`${INSERT} (?, ?)`, values);
  }
  // Kysely
  if (has("insertInto")) {
    const insert = (own: Native) => own.insertInto(TABLE).values({ at, part }).execute();
    return needsAutocommit(db) ? aloneInKysely(db, insert) : insert(db);
  }
  // TypeORM's manager, or its query runner.
  const manager = has("createQueryBuilder") ? db : has("startTransaction") && db.manager;
  if (manager) {
    const insert = manager.createQueryBuilder().insert().into(TABLE, ["at", "part"]).values({ at, part });
    const own = manager.manager ?? manager;
    const source = own.dataSource ?? own.connection;
    const isPool = /^(mysql|mariadb)$/.test(source?.options?.type) && !own.queryRunner;
    return isPool ? aloneInTypeorm(source.createQueryRunner("master"), insert) : insert.execute();
  }
  // Sequelize's transaction
  if (has("afterCommit") && db.sequelize) {
    return db.sequelize.query(`${INSERT} ($1, $2)`, { transaction: db, bind: values, type: "INSERT" });
  }
  if (has("getQueryInterface")) throw new TypeError("`outbox` needs Sequelize's transaction, not the Sequelize itself");
  // Drizzle. Only its own module could make a `sql` template, so this is what it asks of one.
  if (has("execute", "insert", "selectDistinct")) {
    const below = shapeOf(db)?.core;
    if (below?.getConnection) return insertAlone(below.promise(), values);
    const toQuery = ({ escapeParam }: Native) => ({
      sql: `${INSERT} (${escapeParam(0, at)}, ${escapeParam(1, part)})`,
      params: values,
    });
    return db.execute({ getSQL: () => ({ toQuery, queryChunks: [INSERT] }) });
  }
  const shape = shapeOf(db);
  if (!shape) return undefined;
  if (shape.wire.kind === "postgres") return db.query(`${INSERT} ($1, $2)`, values);
  const promised = shape.core === db ? db.promise() : db;
  return promised.getConnection ? insertAlone(promised, values) : promised.execute(`${INSERT} (?, ?)`, values);
}

async function insertAlone(pool: Native, values: string[]): Promise<void> {
  const taken = await pool.getConnection();
  try {
    const [{ serverStatus }] = await taken.execute(`${INSERT} (?, ?)`, values);
    if (!(serverStatus & AUTOCOMMIT) && !taken.connection[IS_HANDLE]) await taken.commit();
  } finally {
    taken.release();
  }
}

async function aloneInKnex(knex: Native, values: string[]): Promise<void> {
  const taken = await knex.client.acquireConnection();
  try {
    // The application's `postProcessResponse` may change the result, but not what the connection answers here.
    const send = promisify(taken.query).bind(taken);
    const { serverStatus } = await send(`${INSERT} (?, ?)`, values);
    if (!(serverStatus & AUTOCOMMIT) && !taken[IS_HANDLE]) await send("COMMIT");
  } finally {
    await knex.client.releaseConnection(taken);
  }
}

async function aloneInTypeorm(runner: Native, insert: Native): Promise<void> {
  try {
    const result = await insert.setQueryRunner(runner).execute();
    if (!(result.raw.serverStatus & AUTOCOMMIT) && !runner.isTransactionActive) await runner.query("COMMIT");
  } finally {
    await runner.release();
  }
}

function needsAutocommit(kysely: Native): boolean {
  const executor = kysely.getExecutor?.();
  // Of the two servers, only PostgreSQL has transactional DDL.
  if (!executor || kysely.isTransaction || executor.adapter.supportsTransactionalDdl) return false;
  const mayBeRouted = scopes().some(({ branch }) => branch?.source.lender?.routes && !branch.entry.isRegistered);
  return !mayBeRouted && !executor.plugins.some((one: Native) => one[IS_HANDLE]);
}

/** A Kysely on one connection looks like one on a pool, so a COMMIT could end a transaction of the application. */
function aloneInKysely(kysely: Native, insert: Method): Promise<void> {
  return kysely.connection().execute(async (taken: Native) => {
    const { rows } = await taken.executeQuery(raw("SELECT 1 FROM DUAL WHERE @@autocommit"));
    if (!rows.length) throw new TypeError(NO_AUTOCOMMIT);
    await insert(taken);
  });
}
