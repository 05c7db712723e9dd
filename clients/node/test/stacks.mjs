// Each way to reach a database of this run's server, behind one interface.

import assert from "node:assert/strict";
import { after, describe } from "node:test";
import { promisify } from "node:util";
import knex from "knex";
import { Kysely, MysqlDialect, PostgresDialect, sql } from "kysely";
import mysql from "mysql2";
import pg from "pg";
import { managed } from "triumvir";
import { LIBRARIES, openAll } from "./libraries.mjs";
import { assertRows, client, insert, isMysql, newPool, nextNumber, rowsOf, settings, triumvir } from "./shop.mjs";

const { drizzle } = await import(isMysql ? "drizzle-orm/mysql2" : "drizzle-orm/node-postgres");

const promises = {
  open: (name) => newPool(name),
  run: (db, text) => db.query(text),
  rows: rowsOf,
  close: (db) => db.end(),
  async transaction(db, work) {
    await (db.beginTransaction?.() ?? db.query("begin"));
    await work(db).catch(async (error) => {
      await (db.rollback?.() ?? db.query("rollback"));
      throw error;
    });
    await (db.commit?.() ?? db.query("commit"));
  },
};
const callbacks = {
  run: (db, text) => promisify(db.query).call(db, text),
  rows: (result) => result.rows ?? result,
  transaction: (db, work) => promises.transaction({ query: (text) => callbacks.run(db, text) }, () => work(db)),
};
const builder = { transaction: (db, work) => db.transaction(work) };
const destroy = (db) => db.destroy();
const callbackPool = (name) => (isMysql ? mysql.createPool(settings(name)) : newPool(name));
const connection = (name) => mysql.createConnection(settings(name));
const single = { isSingle: true, close: isMysql ? destroy : promises.close };

const KINDS = {
  "a pool": { isPlain: true },
  "a pool with callbacks": { ...callbacks, open: callbackPool },
  "a connection": {
    ...single,
    open: (name) => (isMysql ? connection(name).promise() : new pg.Client(settings(name)).connect()),
  },
  ...(isMysql && { "a connection with callbacks": { ...single, ...callbacks, open: connection } }),
  Knex: {
    ...builder,
    open: (name) => knex({ client: isMysql ? "mysql2" : "pg", connection: settings(name), log: { warn() {} } }),
    run: (db, text) => db.raw(text),
    close: destroy,
  },
  Drizzle: {
    ...builder,
    open: (name) => drizzle(newPool(name)),
    run: (db, text) => db.execute(text),
    close: (db) => db.$client.end(),
  },
  Kysely: {
    open: callbackPool,
    above: (pool) => new Kysely({ dialect: new (isMysql ? MysqlDialect : PostgresDialect)({ pool }) }),
    run: (db, text) => sql.raw(text).execute(db),
    transaction: (db, work) => db.transaction().execute(work),
  },
};

class Stack {
  #opened = {};
  client = triumvir;

  constructor(kind) {
    Object.assign(this, promises, kind);
    after(() => Promise.all(Object.values(this.#opened).map(({ source }) => this.close(source))));
  }

  /** What `at` gets, and what the application queries outside a block. A closed connection is replaced. */
  async database(name) {
    const old = this.#opened[name]?.source;
    if (!old || old._ending || old._closing || old.connection?._closing) {
      const opening = this.open(name);
      const source = managed(opening instanceof Promise ? await opening : opening);
      this.#opened[name] = { source, db: this.above?.(source) ?? source };
    }
    return this.#opened[name];
  }

  async at(t, name, work, options) {
    const { source, db } = await this.database(name);
    return t.at(name, source, (given) => work(this.above ? db : given), options);
  }

  write(t, name, n, options) {
    return this.at(t, name, (db) => this.run(db, insert(n)), options);
  }

  /** Runs a statement without the argument of a block. */
  async direct(name, text) {
    return this.run((await this.database(name)).db, text);
  }

  async value(result) {
    return String(Object.values(this.rows(await result)[0])[0]);
  }

  /** A row in `stock`, then one in `orders`, and then whatever `careless` does in that block. */
  order(careless, options) {
    const n = nextNumber();
    const order = {
      n,
      calls: 0,
      work: async (t) => {
        order.calls++;
        order.id = t.id;
        await this.write(t, "stock", n);
        const block = async (db) => {
          await this.run(db, insert(n));
          return careless?.(db, n, t);
        };
        return this.at(t, "orders", block, options);
      },
      commits: async (work = order.work, client = this.client, limits = {}) => {
        const result = await client.transact(work, limits);
        await assertRows(n, [n]);
        return result;
      },
      fails: async (error, work = order.work, client = this.client, limits = {}) => {
        await assert.rejects(client.transact(work, limits), error);
        await assertRows(n, []);
      },
    };
    return order;
  }
}

/** Both databases are registered with its client. */
class Registered extends Stack {
  isRegistered = true;

  constructor(library, databases) {
    super({ run: library.run, rows: library.rows, transaction: library.transaction });
    Object.assign(this, { library, databases, client: client({ databases }) });
  }

  at(t, name, work, options) {
    return t.at(name, work, options);
  }

  direct(name, text) {
    return (this.library.direct ?? this.run)(this.databases[name], text);
  }
}

/** By library. All tests share them. */
export const registered = {};
for (const [name, library] of Object.entries(LIBRARIES))
  registered[name] = new Registered(library, await openAll(library));
after(() =>
  Promise.all(Object.values(registered).flatMap((one) => Object.values(one.databases).map(one.library.close))),
);

/** That of pg or mysql2. */
export const [plain] = Object.values(registered);
plain.isPlain = true;

export function withRegistered(title, declare) {
  for (const [name, stack] of Object.entries(registered))
    describe(`${title}, with ${name} registered`, () => declare(stack, name));
}

/** Declares the same tests for each kind of argument, and each registered library. */
export function withEach(title, declare) {
  for (const [name, kind] of Object.entries(KINDS)) describe(`${title}, with ${name}`, () => declare(new Stack(kind)));
  withRegistered(title, declare);
}

export function withPool(title, declare, user) {
  describe(title, () => declare(new Stack({ open: (name) => newPool(name, user) })));
}
