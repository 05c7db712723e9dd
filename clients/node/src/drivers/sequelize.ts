// Sequelize 6. Its methods `query` and `transaction` are wrapped, so that the queries of a branch pass the gate.

import { isSelect, type Library, type Method, type Native, oneByOne } from "../branches/driver.js";
import type { Save } from "../branches/fate.js";
import { TEMPORARY_FUNCTION } from "../branches/mistakes.js";
import { refuseEarlierWrite, refuseStray } from "../branches/scopes.js";
import { shared } from "../common/shared.js";
import { Level } from "./levels.js";
import { markUnstored, noteSave } from "./objects.js";

const KINDS: Partial<Record<string, "postgres" | "mariadb">> = {
  postgres: "postgres",
  mysql: "mariadb",
  mariadb: "mariadb",
};
/** An option with a function that learns the connection of a new transaction, and its isolation level. */
const OPENING = Symbol("opening");
/** An option for a query that may use the connection of a branch. */
const ADMITTED = Symbol("admitted");
/** An option of the statements that begin and roll back a nested transaction: a function that returns their text. */
const NESTED = Symbol("nested");
/** An option with the text of its query, which hooks do not get otherwise. */
const TEXT = Symbol("text");
// A retry would hide a failure from the gate.
const ONCE = { [ADMITTED]: true, retry: { max: 1 } };
// `findOrCreate` catches a duplicate key in this function, with which PostgreSQL prepares no transaction.
const FUNCTION = /^CREATE OR REPLACE FUNCTION pg_temp\.testfunc\(/;
const INSERT_IN_FUNCTION =
  /^.*? AS (\$func_\w+\$) BEGIN (INSERT .*) RETURNING \* INTO response; .*? END \1 LANGUAGE plpgsql; SELECT (.*), testfunc\.\w+ FROM /s;

/** The connections that branches have now. */
const ofBranches = shared("connections of Sequelize", () => new WeakSet<object>());

/** The transaction of a branch, or one inside it. */
interface Handle {
  level: Level;
  /** Whether the package ends it now. */
  isEnding?: boolean;
  closed?: Promise<unknown>;
}

/** Stops a query that has got its transaction from a CLS namespace, so that it can go through the gate. */
class Detour extends Error {
  constructor(
    readonly transaction: object,
    readonly handle: Handle,
  ) {
    super("a query of a distributed transaction must be sent with `sequelize.query`");
  }
}

export const sequelize: Library = {
  recognises: (database) => typeof database.getQueryInterface === "function" && Boolean(database.connectionManager),

  driver(database) {
    const kind = KINDS[database.getDialect()];
    if (!kind) throw new TypeError("the dialect of a Sequelize must be postgres, mariadb or mysql");
    /** By transaction, and by connection while a branch has that. */
    const handles = new WeakMap<object, Handle>();
    const send = wrapQuery(database, handles);
    wrapTransaction(database, handles);
    database.addHook("beforeQuery", (options: Native, { connection }: Native) => {
      options[OPENING]?.(connection, options.isolationLevel);
      const root = options[ADMITTED] ? undefined : handles.get(connection);
      if (root) throw new Detour(options.transaction, handles.get(options.transaction) ?? root);
    });
    return {
      kind,
      async withSession(work, gate) {
        let [connection, isolation]: Native[] = [];
        const transaction = await database.transaction({
          [OPENING]: (...found: unknown[]) => ([connection, isolation] = found),
        });
        const root: Handle = { level: new Level(gate) };
        handles.set(transaction, root).set(connection, root);
        ofBranches.add(connection);
        const close = () => (root.closed ??= database.connectionManager.destroyConnection(connection));
        // These would give the connection back, with the open branch.
        const [commit, rollback] = ["commit", "rollback"].map((name) => {
          const end = transaction[name].bind(transaction);
          transaction[name] = async () => void (await database.query(name, { transaction }));
          return end;
        });
        const options = { ...ONCE, transaction, raw: true, logging: false, supportsSearchPath: false };
        const rowsOf = (sql: string) => send(sql, { ...options, type: isSelect(sql) ? "SELECT" : "RAW" });
        const query = oneByOne(rowsOf, kind === "postgres");
        const traits = { isInTransaction: true, showsStatements: true, hasHooks: true };
        const unmark = markUnstored(root.level.gate);
        const failure = await work({ ...traits, handle: transaction, query, isolation, connection, close }).catch(
          Array.of,
        );
        unmark();
        root.isEnding = true;
        handles.delete(connection);
        ofBranches.delete(connection);
        await (failure ? rollback() : commit());
      },
    };
  },

  guard(database) {
    database.addHook("beforePoolAcquire", refuseStray);
    const send = database.query.bind(database);
    database.query = (sql: Native, options: Native) => send(sql, { ...options, [TEXT]: sql?.query ?? sql });
    // Only here is it known which transaction a CLS namespace has given to the query.
    database.addHook("beforeQuery", (options: Native, { connection }: Native) => {
      if (!ofBranches.has(connection)) refuseEarlierWrite(options[TEXT]);
    });
    return database;
  },
};

/** Returns the method as it was. */
function wrapQuery(database: Native, handles: WeakMap<object, Handle>): Method {
  const send = database.query.bind(database);
  const gated = async (given: Native, options: Native, { level, isEnding, closed }: Handle) => {
    const text = given?.query ?? given;
    if (isEnding && /^(COMMIT|ROLLBACK);/.test(text)) return closed ? [] : send(given, options);
    const sql = FUNCTION.test(text) ? insertOf(text) : (options[NESTED]?.(text) ?? text);
    if (sql === undefined) throw level.gate.refusal(TEMPORARY_FUNCTION);
    const isRead = options[NESTED] || (options.type === "SELECT" && options.attributes);
    const values = given.bind ?? given.values ?? options.bind ?? options.replacements;
    const sendAs = (query = sql) => send(given.query ? { ...given, query } : query, { ...options, ...ONCE });
    const run = () => level.run(!isRead, sql, sendAs, { values });
    const save = saveOf(level, options);
    // `findOrCreate` goes on after a duplicate key.
    const result = await (options.exception && options.type === "INSERT" ? level.gate.savepoint(run) : run());
    if (save) for (const field of options.fields) save.stored.add(field);
    return result;
  };
  database.query = (sql: unknown, options: Native) => {
    const handle = handles.get(options?.transaction);
    if (handle) return gated(sql, options, handle);
    return send(sql, options).catch((error: unknown) => {
      if (!(error instanceof Detour)) throw error;
      return gated(sql, { ...options, transaction: error.transaction }, error.handle);
    });
  };
  return send;
}

/** Notes the query of an instance's `save`. That of `increment` has no fields, and can be repeated. */
function saveOf({ gate }: Level, { instance, fields, type }: Native): Save | undefined {
  if (!instance?.dataValues || !Array.isArray(fields) || (type !== "INSERT" && type !== "UPDATE")) return undefined;
  const changes = (instance.changed() || []).map((field: string) => [field, instance.getDataValue(field)]);
  return noteSave(gate, instance, instance.constructor.name, Object.fromEntries(changes), instance.dataValues);
}

function insertOf(temporaryFunction: string): string | undefined {
  const found = INSERT_IN_FUNCTION.exec(temporaryFunction);
  return found ? `${found[2]} RETURNING ${found[3].replaceAll("(testfunc.response).", "")};` : undefined;
}

/** Gives each transaction inside a block its level. */
function wrapTransaction(database: Native, handles: WeakMap<object, Handle>): void {
  const begin = database.transaction.bind(database);
  let count = 0;
  database.transaction = (options: Native, work?: Method) => {
    const outer = handles.get(options?.transaction);
    if (!outer) return begin(options, work);
    const [level, name] = [outer.level.inner(), `triumvir_nested_${++count}`];
    const follow = (sql: string) => {
      if (sql.startsWith("SAVEPOINT ")) level.begin();
      if (sql.startsWith("ROLLBACK TO ")) level.rollBack();
      // Sequelize's own names repeat from the second level on, so that a rollback would undo too little.
      return sql.replace(/(?<=^(ROLLBACK TO )?SAVEPOINT ).*/, name);
    };
    const known = (transaction: Native) => {
      handles.set(transaction, { level });
      transaction.afterCommit(() => level.end());
      return transaction;
    };
    const own = { ...options, [NESTED]: follow };
    return work ? begin(own, (transaction: unknown) => work(known(transaction))) : begin(own).then(known);
  };
}
