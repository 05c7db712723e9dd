// Inserts a row of the outbox with each library. Its texts are always parameters.
//
// Without autocommit, a pool of MariaDB or MySQL would take the connection back with the row uncommitted, and the next
// ROLLBACK there would undo it. So a row that is written to a pool is committed here, or refused.

import { promisify } from "node:util";
import type { Method, Native } from "../branches/driver.js";
import { Malformed } from "../common/errors.js";
import { around, raw } from "./kysely.js";
import { IS_HANDLE } from "./native.js";
import { UNLIMITED } from "./prisma.js";
import { shapeOf } from "./shapes.js";

// A flag in the status of MariaDB and MySQL.
const AUTOCOMMIT = 2;
const TABLE = "triumvir_outbox";
// The range of a timestamp in MariaDB and MySQL. Outside it, FROM_UNIXTIME can return NULL, which means at once.
const [FIRST, LAST] = [1000, (2 ** 31 - 1) * 1000];
// MariaDB and MySQL convert a time to the zone of the session and back. In the hour that occurs twice, that can
// make it early. This expression then adds the difference, so that the row is late instead.
const NEVER_EARLY = [
  "(SELECT FROM_UNIXTIME(GREATEST(t, 2 * t - UNIX_TIMESTAMP(FROM_UNIXTIME(t)))) FROM (SELECT CAST(",
  " AS DECIMAL(16, 6)) AS t) AS given)",
];
const NO_AUTOCOMMIT = "autocommit is off, so nothing would commit this row: give `outbox` a transaction of Kysely";

/** A statement, as the texts around its values. */
interface Insert {
  texts: string[];
  values: string[];
}

/** The value of a time, which does not depend on the time zone of the session or of the driver. */
function timeText(millis: number, isMysql: boolean): string {
  const time = new Date(Math.max(millis, FIRST));
  if (!isMysql) return time.toISOString();
  if (millis > LAST) throw new Malformed(`in MariaDB and MySQL, \`notBefore\` is at most ${new Date(LAST).toJSON()}`);
  return (time.getTime() / 1000).toFixed(3);
}

function insertOf(at: string, part: string, notBefore: number | undefined, isMysql: boolean): Insert {
  if (notBefore === undefined) {
    return { texts: [`INSERT INTO ${TABLE} (at, part) VALUES (`, ", ", ")"], values: [at, part] };
  }
  // Some libraries declare the type of a parameter, and others convert its value to the type that the server infers.
  const [before, after] = isMysql ? NEVER_EARLY : ["CAST(CAST(", " AS text) AS timestamptz)"];
  return {
    texts: [`INSERT INTO ${TABLE} (at, part, not_before) VALUES (`, ", ", `, ${before}`, `${after})`],
    values: [at, part, timeText(notBefore, isMysql)],
  };
}

/** The arguments for the tag of a template. */
const tagged = ({ texts, values }: Insert) => [Object.assign([...texts], { raw: texts }), ...values];
/** The arguments for a query whose placeholders are `?`, or `$1`, `$2` and so on. */
const marked = ({ texts, values }: Insert): [string, string[]] => [texts.join("?"), values];
const numbered = ({ texts, values }: Insert): [string, string[]] => [
  texts.reduce((sql, text, place) => `${sql}$${place}${text}`),
  values,
];

/** `notBefore` is in Unix milliseconds. Returns nothing if `db` is of no library that the package knows. */
export function insertRow(db: Native, at: string, part: string, notBefore?: number): PromiseLike<unknown> | undefined {
  const has = (...methods: string[]) => methods.every((name) => typeof db?.[name] === "function");
  const row = (isMysql: boolean) => insertOf(at, part, notBefore, isMysql);
  // Prisma, whose models can have any other name.
  if (has("$executeRaw")) {
    const isMysql = (db._activeProvider ?? "mysql") === "mysql";
    const insert = (own: Native) => own.$executeRaw(...tagged(row(isMysql)));
    // A transaction has no `$extends`.
    const isPool = has("$extends") && isMysql;
    return isPool ? db.$transaction(insert, UNLIMITED) : insert(db);
  }
  // Prisma 8
  if (has("execute", "toSql") && db.raw?.sql) {
    const insert = db.raw.sql(...tagged(row(false)));
    return db.execute(insert.affectedCount().build());
  }
  // postgres.js
  if (has("call", "unsafe")) return db(...tagged(row(false)));
  // Knex
  if (has("call", "raw")) {
    const isMysql = /mysql|mariadb/.test(db.client?.dialect);
    const isPool = isMysql && !db.isTransaction && !db.client[IS_HANDLE];
    return isPool ? aloneInKnex(db, row(true)) : db.raw(...marked(row(isMysql)));
  }
  // Kysely
  if (has("insertInto")) {
    const later = (builder: Native) => {
      const isMysql = !db.getExecutor().adapter.supportsTransactionalDdl;
      const time = builder.val(row(isMysql).values[2]);
      const { cast } = builder;
      return { at, part, not_before: isMysql ? around(NEVER_EARLY, time) : cast(cast(time, "text"), "timestamptz") };
    };
    const insert = (own: Native) => own.insertInto(TABLE).values(notBefore === undefined ? { at, part } : later).execute();
    return needsAutocommit(db) ? aloneInKysely(db, insert) : insert(db);
  }
  // TypeORM's manager, or its query runner.
  const manager = has("createQueryBuilder") ? db : has("startTransaction") && db.manager;
  if (manager) {
    const own = manager.manager ?? manager;
    const source = own.dataSource ?? own.connection;
    const isMysql = /^(mysql|mariadb)$/.test(source?.options?.type);
    const [, , time] = row(isMysql).values;
    const fields = time ? { at, part, not_before: () => (isMysql ? NEVER_EARLY.join(":time") : ":time") } : { at, part };
    const insert = manager.createQueryBuilder().insert().into(TABLE, Object.keys(fields)).values(fields);
    if (time) insert.setParameter("time", time);
    const isPool = isMysql && !own.queryRunner;
    return isPool ? aloneInTypeorm(source.createQueryRunner("master"), insert) : insert.execute();
  }
  // Sequelize's transaction
  if (has("afterCommit") && db.sequelize) {
    const [sql, bind] = numbered(row(/mysql|mariadb/.test(db.sequelize.getDialect?.())));
    return db.sequelize.query(sql, { transaction: db, bind, type: "INSERT" });
  }
  if (has("getQueryInterface")) throw new TypeError("`outbox` needs Sequelize's transaction, not the Sequelize itself");
  // Drizzle. Only its own module could make a `sql` template, so this is what it asks of one.
  if (has("execute", "insert", "selectDistinct")) {
    const below = shapeOf(db)?.core;
    if (below?.getConnection) return insertAlone(below.promise(), row(true));
    const toQuery = ({ escapeParam }: Native) => {
      const [sql, params] = escapeParam(0, at) === "?" ? marked(row(true)) : numbered(row(false));
      return { sql, params };
    };
    return db.execute({ getSQL: () => ({ toQuery, queryChunks: [row(false).texts[0]] }) });
  }
  const shape = shapeOf(db);
  if (!shape) return undefined;
  if (shape.wire.kind === "postgres") return db.query(...numbered(row(false)));
  const promised = shape.core === db ? db.promise() : db;
  return promised.getConnection ? insertAlone(promised, row(true)) : promised.execute(...marked(row(true)));
}

async function insertAlone(pool: Native, insert: Insert): Promise<void> {
  const taken = await pool.getConnection();
  try {
    const [{ serverStatus }] = await taken.execute(...marked(insert));
    if (!(serverStatus & AUTOCOMMIT) && !taken.connection[IS_HANDLE]) await taken.commit();
  } finally {
    taken.release();
  }
}

async function aloneInKnex(knex: Native, insert: Insert): Promise<void> {
  const taken = await knex.client.acquireConnection();
  try {
    // The application's `postProcessResponse` may change the result, but not what the connection answers here.
    const send = promisify(taken.query).bind(taken);
    const { serverStatus } = await send(...marked(insert));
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
  return !executor.plugins.some((one: Native) => one[IS_HANDLE]);
}

/** A Kysely on one connection looks like one on a pool, so a COMMIT could end a transaction of the application. */
function aloneInKysely(kysely: Native, insert: Method): Promise<void> {
  return kysely.connection().execute(async (taken: Native) => {
    const { rows } = await taken.executeQuery(raw("SELECT 1 FROM DUAL WHERE @@autocommit"));
    if (!rows.length) throw new TypeError(NO_AUTOCOMMIT);
    await insert(taken);
  });
}
