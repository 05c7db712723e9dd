// What a block does to the session of its connection.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { drizzle } from "drizzle-orm/postgres-js";
import { Kysely, PostgresDialect } from "kysely";
import mysql from "mysql2";
import pg from "pg";
import postgres3 from "postgres3";
import { guarded } from "triumvir";
import { ending, OutOfStock, raise, saying, until, working } from "./helpers.mjs";
import { guarded as guardedLibrary, LIBRARIES, openAll } from "./libraries.mjs";
import { assertRows, behindGateway, client, DATABASES, ignore, insert, isMysql, mistake, newPool, nextNumber } from "./shop.mjs";
import { settings } from "./server.mjs";
import { plain } from "./stacks.mjs";

function onePool(test, name = "orders") {
  const pool = guarded(newPool(name, undefined, 1));
  test.after(() => pool.end());
  return pool;
}

/** Runs a transaction with one block. */
function blockOn(orders, work, options) {
  return client({ databases: { orders } }).transact((t) => t.at("orders", work, options));
}

if (isMysql) {
  test("a command of mysql2 keeps its options, and is not changed", async (test) => {
    const { pool } = onePool(test);
    const work = (db) =>
      new Promise((resolve, reject) => {
        const done = (error, rows) => (error ? reject(error) : resolve(rows));
        db.query(Object.freeze(mysql.createQuery({ sql: "select ?", rowsAsArray: true }, ["book"], done)));
      });
    assert.deepEqual(await blockOn(pool, work), [["book"]]);
  });
}

if (!isMysql) {
  test("a single client keeps the source of its read-only setting", async (test) => {
    const name = "default_transaction_read_only";
    for (const hasOwn of [false, true]) {
      const single = new pg.Client({ database: "orders", options: hasOwn ? `-c ${name}=on` : undefined });
      await single.connect();
      test.after(() => single.end());
      if (hasOwn) await single.query(`set ${name} = off`);
      await blockOn(single, (db) => db.query(insert(nextNumber())));
      const { rows } = await single.query("select setting, source from pg_settings where name = $1", [name]);
      assert.deepEqual(rows, [{ setting: "off", source: hasOwn ? "session" : "default" }]);
    }
  });
}

test("a connection to a read-only server does not stay in the pool", async (test) => {
  const pool = onePool(test);
  // The server is shared, so only this statement gets its error.
  const [write, session] = isMysql
    ? ["signal sqlstate 'HY000' set mysql_errno = 1290", "select connection_id()"]
    : ["do $$begin raise sqlstate '25006'; end$$", "select pg_backend_pid()"];
  const before = await plain.value(pool.query(session));
  const failed = blockOn(pool, (db) => db.query(write));
  await assert.rejects(failed, isMysql ? { errno: 1290 } : { code: "25006" });
  assert.notEqual(await plain.value(pool.query(session)), before);
});

/** A driver without `close`. It calls `onTheWay` after it has taken its connection. */
function driverOn(pool, onTheWay) {
  async function withSession(work, gate) {
    const one = await pool.connect();
    await onTheWay?.();
    const handle = { query: (text, values) => gate.run(text, (other) => one.query(other ?? text, values)) };
    const query = async (all) => [await one.query({ text: all.join("; "), rowMode: "array" })].flat().at(-1).rows[0]?.[0];
    await work({ handle, query }).finally(() => one.release());
  }
  return { withSession, query: (text) => pool.query(text), end: () => pool.end() };
}

const newPostgres3 = (name) => postgres3({ ...settings(name), max: 2, backoff: 0, onnotice: ignore });
const HIDING = !isMysql && {
  "postgres.js 3": { ...LIBRARIES["postgres.js"], open: newPostgres3 },
  "Drizzle on postgres.js 3": {
    ...LIBRARIES["Drizzle on postgres.js"],
    open: (name) => drizzle({ client: guarded(newPostgres3(name)) }),
  },
  "Kysely on an unguarded pool": {
    ...LIBRARIES.Kysely,
    open: (name) => new Kysely({ dialect: new PostgresDialect({ pool: newPool(name) }) }),
  },
  "Prisma that has connected early": {
    ...LIBRARIES.Prisma,
    async open(name) {
      const db = LIBRARIES.Prisma.open(name);
      await db.$connect();
      return db;
    },
  },
  "a driver on a guarded pool": { ...LIBRARIES.pg, open: (name) => driverOn(guarded(newPool(name))) },
};

if (!isMysql) {
  test("a driver's read-only session costs no connection of another pool", async (test) => {
    const other = onePool(test, "stock");
    const session = () => plain.value(other.query("select pg_backend_pid()"));
    const [before, orders] = [await session(), driverOn(newPool("orders"), session)];
    test.after(orders.end);
    await orders.query("set default_transaction_read_only = on");
    const failed = client({ databases: { orders } }).transact((t) => t.at("orders", (db) => db.query(insert(0))));
    await assert.rejects(failed, { code: "25006" });
    assert.equal(await session(), before);
  });
}

for (const [name, library] of Object.entries({ ...LIBRARIES, ...HIDING })) {
  test(`${name} replaces a session that has become read-only`, async (test) => {
    const opened = await library.open("orders", "app");
    const orders = opened.withSession ? opened : guardedLibrary(opened);
    test.after(() => library.close(orders));
    const own = client({ databases: { orders } });
    const readOnly = `set session ${isMysql ? "" : "characteristics as "}transaction read only`;
    const demote = () => (orders.contract ? orders.pool.query(readOnly) : (library.direct ?? library.run)(orders, readOnly));
    const write = async (db) => void (await library.write(db, nextNumber()));
    const transact = () => own.transact((t) => t.at("orders", write));
    // There are more rounds than a pool has places, so none may be lost.
    for (let round = 0; round < 11; round++) {
      await demote();
      // A pool may lend another connection first.
      await assert.rejects(until(transact), saying(/read.only/i));
      await transact();
    }
    // Those who wait for a connection must not get one that is closing.
    await demote();
    const failures = (await Promise.allSettled(Array.from({ length: 12 }, transact))).flatMap((one) => one.reason ?? []);
    assert.deepEqual(failures.map(saying(/read.only/i)), [true]);
    const limits = { timeout: 300_000, pauseMax: 100 };
    const saga = own.saga(`demoted-${nextNumber()}`).local("write", "orders", (_, db) => write(db), limits);
    const stop = working(test, saga);
    assert.equal(await ending(saga.start("before")), "done");
    await demote();
    assert.equal(await ending(saga.start("after")), "done");
    await stop();
  });
}

test("a SET does not stay in the pool", async (test) => {
  const pool = onePool(test);
  const [set, show] = isMysql
    ? ["set time_zone = '+03:21'", "select @@time_zone"]
    : ["select 1; SET search_path = other", "show search_path"];
  const before = await plain.value(pool.query(show));
  const inside = await blockOn(pool, (db) => db.query(set).then(() => plain.value(db.query(show))));
  assert.deepEqual([inside === before, await plain.value(pool.query(show))], [false, before]);
});

test("the pool of another database is refused, unless the cluster names no identity or a stale one", async (test) => {
  const [wrong, right] = [onePool(test, "stock"), onePool(test)];
  await assert.rejects(
    blockOn(wrong, assert.fail),
    mistake(/another database/),
  );
  for (const change of [() => undefined, (known) => ({ ...known, value: "moved" })]) {
    let isChanged = false;
    const changing = await behindGateway(test, async (call, forward) => {
      const answer = await forward();
      const [database] = answer[1].participants ?? [];
      if (database && !isChanged) [database.identity, isChanged] = [change(database.identity), true];
      return answer;
    }, { databases: { orders: right } });
    await changing.transact((t) => t.at("orders", ignore));
  }
});

test("an absent identity is asked for again", async (test) => {
  const wrong = onePool(test, "stock");
  let isKnown = false;
  const early = await behindGateway(test, async (call, forward) => {
    const answer = await forward();
    if (!isKnown) delete answer[1].participants?.[0]?.identity;
    return answer;
  }, { databases: { orders: wrong } });
  await assert.rejects(early.transact((t) => t.at("orders", () => raise())), OutOfStock);
  isKnown = true;
  await sleep(1100);
  await assert.rejects(
    early.transact((t) => t.at("orders", assert.fail)),
    mistake(/another database/),
  );
});

if (isMysql) {
  test("the error about a missing table of markers names the grant", async (test) => {
    const pool = onePool(test, "information_schema");
    await assert.rejects(
      blockOn(pool, assert.fail),
      mistake(/may insert into triumvir_branch/),
    );
  });

  test("a session without autocommit can have its identity checked", async (test) => {
    const pool = onePool(test);
    await pool.query("set autocommit = 0");
    await blockOn(pool, ignore);
  });
} else {
  test("a single client that cannot be fenced commits nothing after a ROLLBACK past the handle", async (test) => {
    // pg-native needs a compiler, so it is tested only where it is installed.
    for (const { Client } of [pg, pg.native].filter(Boolean)) {
      const [own, n] = [new Client({ database: "orders" }), nextNumber()];
      await own.connect();
      test.after(() => own.end());
      // As behind a pooler.
      own.processID &&= 1;
      const write = (db) => db.query(insert(n));
      const past = own.query.bind(own);
      await assert.rejects(
        blockOn(own, (db) => past("rollback").then(() => write(db))),
        mistake(/ROLLBACK/),
      );
      await assertRows(n, []);
      await blockOn(own, write);
      await assertRows(n, [n], []);
    }
  });

  test("the identity is checked without the right to the server's identifier", async (test) => {
    const right = "execute on function pg_control_system";
    for (const database of DATABASES) {
      const admin = new pg.Pool({ database, user: "postgres" });
      test.after(() => admin.query(`grant ${right} to public; revoke insert on t from narrow`).finally(() => admin.end()));
      await admin.query(`grant ${right} to app; revoke ${right} from public; grant insert on t to narrow`);
    }
    for (const [name, library] of Object.entries(LIBRARIES)) {
      await test.test(name, async (test) => {
        const [n, { orders, stock }] = [nextNumber(), await openAll(library, "narrow")];
        test.after(() => Promise.all([orders, stock].map(library.close)));
        async function needingTheRight(_, forward) {
          const answer = await forward();
          const identity = answer[1].participants?.[0]?.identity;
          if (identity) identity.query = "SELECT system_identifier::text FROM pg_control_system()";
          return answer;
        }
        const denied = await behindGateway(test, needingTheRight, { databases: { orders } });
        const refused = (t) => t.at("orders", () => assert.fail("the block has begun"));
        await assert.rejects(denied.transact(refused), mistake(/orders: this user may not check.*pg_control_system/s));
        await assert.rejects(client({ databases: { orders: stock } }).transact(refused), mistake(/another database/));
        await blockOn(orders, (db) => library.run(db, insert(n)));
        await assertRows(n, [n], []);
      });
    }
  });

  test("each block has its own isolation level, and the session's lock timeout is kept", async (test) => {
    const pool = onePool(test);
    const show = (name, options) =>
      blockOn(pool, (db) => plain.value(db.query(`show ${name}`)), options);
    for (const isolation of ["serializable", undefined, "repeatable read"]) {
      assert.equal(await show("transaction_isolation", { isolation }), isolation ?? "read committed");
    }
    await pool.query("set lock_timeout = '1min'");
    assert.equal(await show("lock_timeout"), "1min");
  });

  test("a driver that hides its statements needs the option `lock`", async (test) => {
    const pool = onePool(test);
    async function withSession(work) {
      const handle = await pool.connect();
      const query = async (statements) =>
        Object.values([await handle.query(statements.join(";"))].flat().at(-1).rows[0] ?? {})[0];
      await work({ handle, query }).finally(() => handle.release());
    }
    const hiding = client({ databases: { orders: { withSession } } });
    const locking = (lock) =>
      hiding.transact((t) => t.at("orders", (db) => db.query("lock table t"), { isolation: "serializable", lock }));
    await assert.rejects(locking(), mistake(/the option `lock`/));
    await locking("lock table t");
  });

  test("a block may begin with SET TRANSACTION and LOCK, and keeps its lock timeout", async (test) => {
    const work = async (db) => {
      for (const text of ["set transaction isolation level serializable", "lock table t"]) await db.query(text);
      return plain.value(
        db.query("select current_setting('transaction_isolation') || current_setting('lock_timeout')"),
      );
    };
    assert.equal(await blockOn(onePool(test), work), "serializable5s");
  });
}
