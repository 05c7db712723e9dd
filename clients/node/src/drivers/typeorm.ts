// TypeORM. The branch has a query runner of its own, whose statements pass the gate.

import type { BranchGate } from "../branches/gate";
import { refuseStray } from "../context";
import { deferred, ignore } from "../waiting";
import type { Library, Native } from "./driver";
import { mysql2 } from "./mysql2";
import { watched, type Wire } from "./native";
import { pg } from "./pg";

const WIRES: Partial<Record<string, Wire>> = { postgres: pg, mysql: mysql2, mariadb: mysql2 };

export const typeorm: Library = {
  recognises: (source) => typeof source.createQueryRunner === "function" && Boolean(source.manager),

  driver(source) {
    const wire = WIRES[source.options.type];
    if (!wire) throw new TypeError("the type of a DataSource must be postgres, mariadb or mysql");
    return {
      kind: wire.kind,
      async withSession(work, gate) {
        const runner = source.createQueryRunner("master");
        const connection = await runner.connect();
        const watch = watched(wire, connection, gate as BranchGate, connection.query.bind(connection));
        const [query, stream, release] = ["query", "stream", "release"].map((name) => runner[name].bind(runner));
        const [hasAsked, outcome] = [deferred<void>(), deferred<void>()];
        outcome.promise.catch(ignore);
        // The runner's own transaction sends nothing. It only tells the subscribers.
        let own: { statement: RegExp; answer(): unknown } | undefined;
        let committed: Promise<void> | undefined;
        runner.query = async (sql: string, ...rest: unknown[]) =>
          own?.statement.test(sql)
            ? own.answer()
            : gate.run(sql, (replacement = sql) => query(replacement, ...rest), { values: rest[0] });
        runner.stream = async (...args: unknown[]) => (gate.check(), stream(...args));
        runner.release = async () => {};
        const { manager } = runner;
        manager.transaction = (...args: Native[]) =>
          gate.savepoint(() => args.at(-1)(manager), args.length > 1 ? args[0] : undefined);
        try {
          await work({
            ...watch.session,
            handle: manager,
            isolation: source.options.isolationLevel,
            hasHooks: true,
            async afterBegin() {
              own = { statement: /^(START|SET) TRANSACTION/, answer: ignore };
              await runner.startTransaction().finally(() => (own = undefined));
            },
            // The subscribers for `beforeTransactionCommit` may still write. The COMMIT waits for the outcome.
            beforePrepare() {
              own = { statement: /^COMMIT$/, answer: () => (hasAsked.resolve(), outcome.promise) };
              committed = runner.commitTransaction();
              return Promise.race([hasAsked.promise, committed]);
            },
          });
          outcome.resolve();
        } catch (error) {
          outcome.reject(error);
          own = { statement: /^ROLLBACK/, answer: ignore };
          await runner.rollbackTransaction().catch(ignore);
          throw error;
        } finally {
          watch.end();
          await release();
        }
        await committed;
      },
    };
  },

  guard(source) {
    const create = source.createQueryRunner.bind(source);
    source.createQueryRunner = (...args: unknown[]) => (refuseStray(), create(...args));
    return source;
  },
};
