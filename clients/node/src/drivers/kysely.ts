// Kysely. The handle is another Kysely, whose dialect sends all statements through the gate to one connection.

import { EVICT, type Gate, type Library, type Native, oneByOne } from "../branches/driver.js";
import type { BranchGate } from "../branches/gate.js";
import { refuseStray } from "../branches/scopes.js";
import { IS_HANDLE } from "./native.js";
import { followed } from "./streams.js";

const IS_GUARD = Symbol.for("triumvir.guard");
const GUARD = {
  [IS_GUARD]: true,
  transformQuery: ({ node }: Native) => (refuseStray(), node),
  transformResult: async ({ result }: Native) => result,
};
// It marks a handle, and the copies that the application makes of it.
const HANDLE = { [IS_HANDLE]: true, transformQuery: ({ node }: Native) => node, transformResult: GUARD.transformResult };

// Of the two servers, only PostgreSQL has this.
const isPostgres = (executor: Native): boolean => executor.adapter.supportsTransactionalDdl;

/** As `CompiledQuery.raw`. */
export function raw(sql: string): object {
  return {
    sql,
    parameters: [],
    query: { kind: "RawNode", sqlFragments: [sql], parameters: [] },
    queryId: { queryId: sql },
  };
}

/** Returns what the template `sql` would for two texts with an expression between them. */
export function around(sqlFragments: string[], expression: Native): object {
  const node = { kind: "RawNode", sqlFragments, parameters: [expression.toOperationNode()] };
  return { expressionType: undefined, toOperationNode: () => node };
}

export const kysely: Library = {
  recognises: (db) => typeof db.withoutPlugins === "function" && typeof db.connection === "function" && !db.isTransaction,

  driver(db) {
    // A plugin sees no failure, and Kysely shows its dialect and its plugins only here.
    const executor = db.getExecutor?.();
    if (!executor?.provideConnection || !executor.compileQuery || !executor.adapter || !executor.plugins) {
      throw new TypeError("this version of Kysely is not supported: the package needs its `getExecutor`");
    }
    return {
      kind: isPostgres(executor) ? "postgres" : "mariadb",
      withSession: (work, gate) =>
        db.connection().execute(async (single: Native) => {
          const connection = await single.getExecutor().provideConnection(async (one: Native) => one);
          const own = { [EVICT]: () => evict(single, connection) };
          const rowsOf = async (sql: string) => (await connection.executeQuery(raw(sql))).rows;
          const handle = handleOf(db, executor, connection, gate);
          const query = oneByOne(rowsOf, isPostgres(executor));
          return work({ ...own, handle, query, connection, showsStatements: true });
        }),
    };
  },

  guard: (db) => db.withPlugin(GUARD),
};

/** Kysely drops a connection only if its rollback fails. This always rejects. */
function evict(single: Native, connection: Native): Promise<unknown> {
  const { executeQuery } = connection;
  const fail = () => {
    connection.executeQuery = fail;
    return Promise.reject(new Error("the server is read-only"));
  };
  return single.transaction().execute(fail).finally(() => (connection.executeQuery = executeQuery));
}

function handleOf(db: Native, executor: Native, connection: Native, gate: Gate): unknown {
  const acquireConnection = async () => {
    const lent = {
      executeQuery: (query: Native): Promise<unknown> =>
        gate.run(query.sql, (replacement) => connection.executeQuery(replacement ? raw(replacement) : query), {
          connection: lent,
          values: query.parameters,
        }),
      streamQuery(...args: unknown[]): unknown {
        const open = () => connection.streamQuery(...args);
        return isPostgres(executor) ? (gate.check(), open()) : followed(gate as BranchGate, open, lent);
      },
    };
    return lent;
  };
  const send = (sql: string) => (lent: Native) => lent.executeQuery(raw(sql));
  const named = (verb: string) => (lent: Native, name: string) => send(`${verb} ${name.replace(/\W/g, "_")}`)(lent);
  const driver = {
    init: async () => {},
    destroy: async () => {},
    acquireConnection,
    releaseConnection: async () => {},
    beginTransaction: (lent: Native, { isolationLevel }: Native) =>
      send(isolationLevel ? `begin isolation level ${isolationLevel}` : "begin")(lent),
    commitTransaction: send("commit"),
    rollbackTransaction: send("rollback"),
    savepoint: named("savepoint"),
    rollbackToSavepoint: named("rollback to savepoint"),
    releaseSavepoint: named("release savepoint"),
  };
  const dialect = {
    createDriver: () => driver,
    createAdapter: () => executor.adapter,
    createQueryCompiler: () => executor,
    createIntrospector: () => db.introspection,
  };
  // The constructor of a subclass may take other arguments.
  return new (db.withoutPlugins().constructor)({
    dialect,
    plugins: [...executor.plugins.filter((one: Native) => !one[IS_GUARD]), HANDLE],
  });
}
