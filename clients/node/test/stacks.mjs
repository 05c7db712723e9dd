// Each way to reach a database of this run's server, behind one interface.

import assert from "node:assert/strict";
import { after, describe } from "node:test";
import { promisify } from "node:util";
import mysql from "mysql2";
import pg from "pg";
import { guarded } from "triumvir";
import { LIBRARIES, openAll } from "./libraries.mjs";
import { assertRows, client, DATABASES, insert, isMysql, newPool, nextNumber, rowsOf, settings } from "./shop.mjs";

const promises = {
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
const callbackPool = (name) => (isMysql ? mysql.createPool(settings(name)) : newPool(name));
const connection = (name) => mysql.createConnection(settings(name));
const connecting = (client) => (client.connect(), client);
const single = { isSingle: true, close: isMysql ? (db) => db.destroy() : promises.close };

/** The objects of pg and mysql2 that `LIBRARIES` lacks. */
const KINDS = {
  "a pool with callbacks": { ...promises, ...callbacks, open: callbackPool },
  "a connection": {
    ...promises,
    ...single,
    open: (name) => (isMysql ? connection(name).promise() : connecting(new pg.Client(settings(name)))),
  },
  ...(isMysql && { "a connection with callbacks": { ...single, ...callbacks, open: connection } }),
};

/** Both databases are registered with its client. */
class Stack {
  constructor(library, databases) {
    const { run, rows, transaction, isSingle } = library;
    Object.assign(this, { run, rows, transaction, isSingle, library, databases, client: client({ databases }) });
  }

  at(t, name, work, options) {
    // Each client has a copy of `databases`. A joined transaction does not show it.
    if (this.isSingle) (t.registry ?? this.client.runner.databases)[name] = this.database(name);
    return t.at(name, work, options);
  }

  /** A cancelled statement closes a single connection, and so does MariaDB's PREPARE. This replaces a closed one. */
  database(name) {
    const db = this.databases[name];
    const isClosed = this.isSingle && (isMysql ? (db.connection ?? db)._closing : db._ending);
    return isClosed ? (this.databases[name] = guarded(this.library.open(name))) : db;
  }

  write(t, name, n, options) {
    return this.at(t, name, (db) => this.run(db, insert(n)), options);
  }

  /** Runs a statement without the handle of a block. */
  direct(name, text) {
    return (this.library.direct ?? this.run)(this.database(name), text);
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

async function stacksOf(libraries) {
  const stacks = {};
  for (const [name, library] of Object.entries(libraries)) stacks[name] = new Stack(library, await openAll(library));
  after(() => Promise.all(Object.values(stacks).flatMap((one) => Object.values(one.databases).map(one.library.close))));
  return stacks;
}

/** By library. All tests share them. */
export const registered = await stacksOf(LIBRARIES);
const others = await stacksOf(KINDS);

/** That of pg or mysql2. */
export const [plain] = Object.values(registered);
plain.isPlain = true;

export function withRegistered(title, declare) {
  for (const [name, stack] of Object.entries(registered))
    describe(`${title}, with ${name} registered`, () => declare(stack, name));
}

/** Declares the same tests for each library, and for the other objects of pg or mysql2. */
export function withEach(title, declare) {
  for (const [name, stack] of Object.entries(others)) describe(`${title}, with ${name}`, () => declare(stack));
  withRegistered(title, declare);
}

/** These tests have pools of their own. */
export function withPool(title, declare, user) {
  describe(title, () => {
    const databases = Object.fromEntries(DATABASES.map((name) => [name, guarded(newPool(name, user))]));
    after(() => Promise.all(Object.values(databases).map((pool) => pool.end())));
    declare(new Stack(plain.library, databases));
  });
}
