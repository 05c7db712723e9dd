// Inserts a row of the outbox with each library. Its texts are always parameters.

import type { Native } from "./driver";
import { IS_HANDLE } from "./native";
import { shapeOf } from "./shapes";

// A flag in the status of MariaDB and MySQL.
const AUTOCOMMIT = 2;
const TABLE = "triumvir_outbox";
const INSERT = `INSERT INTO ${TABLE} (at, part) VALUES`;

/** Returns nothing if `db` is of no library that the package knows. */
export function insertRow(db: Native, at: string, part: string): PromiseLike<unknown> | undefined {
  const has = (...methods: string[]) => methods.every((name) => typeof db?.[name] === "function");
  const values = [at, part];
  // Prisma, whose models can have any other name.
  if (has("$executeRaw")) return db.$executeRaw`INSERT INTO triumvir_outbox (at, part) VALUES (${at}, ${part})`;
  // Prisma 8
  if (has("execute", "toSql") && db.raw?.sql) {
    const insert = db.raw.sql`INSERT INTO triumvir_outbox (at, part) VALUES (${at}, ${part})`;
    return db.execute(insert.affectedCount().build());
  }
  // postgres.js
  if (has("call", "unsafe")) return db`INSERT INTO triumvir_outbox (at, part) VALUES (${at}, ${part})`;
  // Knex
  if (has("call", "raw")) return db.raw(`${INSERT} (?, ?)`, values);
  // Kysely
  if (has("insertInto")) return db.insertInto(TABLE).values({ at, part }).execute();
  // TypeORM's manager, or its query runner.
  const manager = has("createQueryBuilder") ? db : has("startTransaction") && db.manager;
  if (manager) return manager.createQueryBuilder().insert().into(TABLE, ["at", "part"]).values({ at, part }).execute();
  // Sequelize's transaction
  if (has("afterCommit") && db.sequelize) {
    return db.sequelize.query(`${INSERT} ($1, $2)`, { transaction: db, bind: values, type: "INSERT" });
  }
  if (has("getQueryInterface")) throw new TypeError("`outbox` needs Sequelize's transaction, not the Sequelize itself");
  // Drizzle. Only its own module could make a `sql` template, so this is what it asks of one.
  if (has("execute", "insert", "selectDistinct")) {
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

/** Without autocommit, the row would go back to the pool uncommitted, and the next ROLLBACK there would undo it. */
async function insertAlone(pool: Native, values: string[]): Promise<void> {
  const taken = await pool.getConnection();
  try {
    const [{ serverStatus }] = await taken.execute(`${INSERT} (?, ?)`, values);
    if (!(serverStatus & AUTOCOMMIT) && !taken.connection[IS_HANDLE]) await taken.commit();
  } finally {
    taken.release();
  }
}
