// TypeORM. The branch has a query runner of its own, whose statements pass the gate.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Library, Method, Native } from "../branches/driver.js";
import type { BranchGate } from "../branches/gate.js";
import { opening, refuseEarlierWrite, refuseStray } from "../branches/scopes.js";
import { ignore } from "../common/waiting.js";
import { Level } from "./levels.js";
import { mysql2 } from "./mysql2.js";
import { watched, type Wire } from "./native.js";
import { noteSave } from "./objects.js";
import { pg } from "./pg.js";

const WIRES: Partial<Record<string, Wire>> = { postgres: pg, mysql: mysql2, mariadb: mysql2 };
/** The inner transaction whose statement or event runs now. Subscribers get the branch's own manager also there. */
const acting = new AsyncLocalStorage<Level>();
/** By the query runners of branches. */
const gates = new WeakMap<object, BranchGate>();

const subscriber = {
  beforeUpdate({ queryRunner, metadata, entity, databaseEntity }: Native): void {
    const gate = gates.get(queryRunner);
    // Only `save` has both entities.
    if (!gate || !entity || !databaseEntity) return;
    const values = metadata.columns
      .filter((column: Native) => !column.isVersion && !column.isUpdateDate)
      .map((column: Native) => [column.propertyPath, column.getEntityValue(entity)]);
    noteSave(gate, entity, metadata.name, Object.fromEntries(values));
  },
};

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
        gates.set(runner, gate as BranchGate);
        // `initialize` replaces the list.
        if (!source.subscribers.includes(subscriber)) source.subscribers.unshift(subscriber);
        const watch = watched(wire, connection, gate as BranchGate, connection.query.bind(connection));
        const [query, stream, release] = ["query", "stream", "release"].map((name) => runner[name].bind(runner));
        const [hasAsked, outcome] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
        outcome.promise.catch(ignore);
        // The runner's own transaction sends nothing. It only tells the subscribers.
        let own: { statement: RegExp; answer(): unknown } | undefined;
        let committed: Promise<void> | undefined;
        const root = new Level(gate);
        const levelNow = () => [acting.getStore()].find((level) => level?.gate === gate) ?? root;
        runner.query = async (sql: string, ...rest: unknown[]) => {
          if (own?.statement.test(sql)) return own.answer();
          // Builders ask for a structured result. A raw SELECT may call a function that writes.
          const isRead = rest[1] === true && /^SELECT /.test(sql);
          return levelNow().run(!isRead, sql, (replacement = sql) => query(replacement, ...rest), { values: rest[0] });
        };
        runner.stream = async (sql: string, values: unknown, onEnd: unknown, onError?: Method) => {
          levelNow().use(!/^SELECT /.test(sql));
          const fail = root.gate.follow();
          // PostgreSQL fails the transaction by itself.
          const onFailure = wire === pg ? onError : (error: unknown) => (fail(error), onError?.(error));
          return stream(sql, values, onEnd, onFailure);
        };
        runner.release = async () => {};
        const manager = withSavepoints(source, runner, runner.manager, levelNow);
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
    source.createQueryRunner = (...args: unknown[]) => {
      refuseStray();
      const runner = create(...args);
      for (const name of opening() ? [] : ["query", "stream"]) {
        const send = runner[name].bind(runner);
        runner[name] = async (sql: string, ...rest: unknown[]) => (refuseEarlierWrite(sql), send(sql, ...rest));
      }
      return runner;
    };
    return source;
  },
};

/** Makes the manager's `transaction` a savepoint, whose work gets a manager of its own. Pins its repositories. */
function withSavepoints(source: Native, runner: Native, manager: Native, level: () => Level): unknown {
  manager.transaction = (...args: Native[]) => {
    const work = (inner: Level) => {
      const own = source.createEntityManager(runnerOf(runner, inner));
      return args.at(-1)(withSavepoints(source, runner, own, () => inner));
    };
    return level().transaction(work, args.length > 1 ? args[0] : undefined);
  };
  for (const name of ["getRepository", "getTreeRepository", "withRepository"]) {
    const get = manager[name].bind(manager);
    manager[name] = (...args: unknown[]) => pinned(get(...args), manager);
  }
  return manager;
}

/** typeorm-transactional gives every repository the manager of its own transaction. That of a handle keeps the handle. */
function pinned(repository: Native, manager: Native): unknown {
  const { extend } = Object.getPrototypeOf(repository);
  const changeable = { configurable: true, writable: true };
  return Object.defineProperties(repository, {
    manager: { ...changeable, value: manager },
    extend: { ...changeable, value: (methods: unknown) => pinned(extend.call(repository, methods), manager) },
  });
}

/** The same runner, as an inner transaction uses it. */
function runnerOf(runner: Native, level: Level): unknown {
  const acted =
    (target: Native, name: string | symbol) =>
    (...args: unknown[]) =>
      acting.run(level, () => target[name](...args));
  const own: Native = {
    manager: undefined,
    query: acted(runner, "query"),
    stream: acted(runner, "stream"),
    broadcaster: new Proxy(runner.broadcaster, {
      get: (target, name) => (typeof target[name] === "function" ? acted(target, name) : target[name]),
    }),
  };
  const holder = (name: string | symbol) => (Object.hasOwn(own, name) ? own : runner);
  return new Proxy(runner, {
    get: (_, name) => holder(name)[name],
    set: (_, name, value) => Reflect.set(holder(name), name, value),
  });
}
