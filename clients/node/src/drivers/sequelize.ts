// Sequelize 6. A hook shows the queries of its transaction to the gate.

import { refuseStray } from "../context";
import { type Gate, inTurn, isSelect, type Library, type Native } from "./driver";

const KINDS: Partial<Record<string, "postgres" | "mariadb">> = {
  postgres: "postgres",
  mysql: "mariadb",
  mariadb: "mariadb",
};
/** An option that marks the queries of the package. */
const OURS = Symbol("of the package");
/** An option with the name for the savepoint of a nested transaction. */
const SAVEPOINT = Symbol("savepoint");
/** An option for a query whose failure the transaction survives. */
const MAY_FAIL = Symbol("may fail");

interface Loan {
  gate: Gate;
  /** Whether the package ends the transaction now. */
  isEnding?: boolean;
  closed?: Promise<unknown>;
}

export const sequelize: Library = {
  recognises: (database) => typeof database.getQueryInterface === "function" && Boolean(database.connectionManager),

  driver(database) {
    const kind = KINDS[database.getDialect()];
    if (!kind) throw new TypeError("the dialect of a Sequelize must be postgres, mariadb or mysql");
    const loans = new WeakMap<object, Loan>();
    const connections = new WeakMap<object, object>();
    nameSavepoints(database);
    database.addHook("beforeCreate", (_: unknown, options: Native) => {
      // `findOrCreate` would catch a duplicate key in a temporary function, which PostgreSQL cannot prepare.
      if (!options.exception || !loans.has(rootOf(options))) return;
      Object.assign(options, { exception: false, [MAY_FAIL]: true });
    });
    database.addHook("beforeQuery", (options: Native, query: Native) => {
      const root = rootOf(options);
      const loan = loans.get(root);
      if (root && !loan) connections.set(root, query.connection);
      if (loan && !options[OURS]) follow(query, loan, options);
    });
    return {
      kind,
      async withSession(work, gate) {
        const transaction = await database.transaction();
        const connection = connections.get(transaction);
        const close = () => (loan.closed ??= database.connectionManager.destroyConnection(connection));
        const loan: Loan = { gate };
        loans.set(transaction, loan);
        // These would give the connection back, with the open branch.
        const [commit, rollback] = ["commit", "rollback"].map((name) => {
          const end = transaction[name].bind(transaction);
          transaction[name] = async () => void (await database.query(name, { transaction }));
          return end;
        });
        const options = {
          transaction,
          raw: true,
          logging: false,
          retry: { max: 1 },
          supportsSearchPath: false,
          [OURS]: true,
        };
        const rowsOf = (sql: string) => database.query(sql, { ...options, type: isSelect(sql) ? "SELECT" : "RAW" });
        const query = inTurn(rowsOf, kind === "postgres");
        const { isolationLevel: isolation } = database.options;
        const traits = { isInTransaction: true, showsStatements: true, hasHooks: true };
        const failure = await work({ ...traits, handle: transaction, query, isolation, connection, close }).catch(
          Array.of,
        );
        loan.isEnding = true;
        await (failure ? rollback() : commit());
      },
    };
  },

  guard(database) {
    database.addHook("beforePoolAcquire", refuseStray);
    return database;
  },
};

/** Sequelize's own names repeat from the second level on, so that a rollback would undo too little. */
function nameSavepoints(database: Native): void {
  const begin = database.transaction.bind(database);
  let count = 0;
  database.transaction = (options: Native, ...rest: unknown[]) =>
    begin(options?.transaction ? { ...options, [SAVEPOINT]: `triumvir_nested_${++count}` } : options, ...rest);
}

/** Only `parent` tells to which transaction a nested one belongs. */
function rootOf({ transaction }: Native): Native {
  return transaction?.parent ? rootOf({ transaction: transaction.parent }) : transaction;
}

function follow(query: Native, loan: Loan, options: Native): void {
  const [savepoint, isOfRoot] = [options[SAVEPOINT], rootOf(options) === options.transaction];
  const run = query.run.bind(query);
  query.run = async (given: string, parameters: unknown) => {
    const sql = savepoint ? given.replace(/(?<=^(ROLLBACK TO )?SAVEPOINT ).*/, savepoint) : given;
    if (loan.isEnding && isOfRoot && /^(COMMIT|ROLLBACK);/.test(sql)) return loan.closed ? [] : run(sql, parameters);
    const send = () => loan.gate.run(sql, (replacement = sql) => run(replacement, parameters), { values: parameters });
    return options[MAY_FAIL] ? loan.gate.savepoint(send) : send();
  };
}
