// A row that is visible counts only after a write has followed it. tests/clients/failover.rs has real standby servers.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Kysely, PostgresDialect } from "kysely";
import mysql from "mysql2/promise";
import pg from "pg";
import { AlreadyDone } from "triumvir";
import { guarded, LIBRARIES } from "./libraries.mjs";
import * as shop from "./shop.mjs";

const { assertRows, client, described, ending, ignore, insert, isMariadb, isMysql, newPool } = shop;
const { nextNumber, query, rowsOf, settings, until, workersStopped, working } = shop;
const PATIENT = { timeout: 300_000, pauseMax: 100 };

const plant = ({ key }) =>
  query("orders", `insert into triumvir_step values ('${key}', 'other', 1, 'a/1', 'a', false, '7')`).then(ignore);
const failure = async (saga) => (await described(saga, ({ error, state }) => error || state === "done")).error;

/** Changes a table until the test ends, or calls the result. */
async function altered(test, change, back) {
  await query("orders", change);
  let restored;
  const restore = () => (restored ??= query("orders", back));
  test.after(restore);
  return restore;
}

const refusing = (test, table, rows) =>
  altered(
    test,
    `alter table ${table} add constraint refusing check (not (${rows}))`,
    `alter table ${table} drop constraint refusing`,
  );

/** PostgreSQL runs `code` during the COMMIT of each marker. */
const atCommit = (test, code) =>
  altered(
    test,
    `create function at_commit() returns trigger language plpgsql as $$ begin ${code}; return null; end $$;
     create constraint trigger at_commit after insert on triumvir_step initially deferred
       for each row execute function at_commit()`,
    "drop function at_commit cascade",
  );

describe("what is believed", () => {
  const opened = [];
  const closing = (own, close = () => own.end()) => (opened.push(() => close(own)), own);
  const pool = closing(newPool("orders", "app"));
  after(() => workersStopped().then(() => Promise.all(opened.map((close) => close()))));

  function started(test, own, write, n = nextNumber()) {
    const saga = client({ databases: { own } }).saga(`durable-${n}`).local("write", "own", write, PATIENT);
    working(test, saga, { concurrency: 1 });
    return saga.start(1, n);
  }
  // This creates the table.
  before(() => ending(started({ after }, pool, ignore)));

  test("a marker that is found counts only after a write, which leaves no row", async (test) => {
    const n = nextNumber();
    const allow = await refusing(test, "triumvir_step", `kind = 'durable-${n}' and at_millis = 0`);
    const saga = await started(test, pool, plant, n);
    assert.match(await failure(saga), /refusing/);
    await allow();
    assert.equal(await ending(saga), "done");
    assert.deepEqual(await query("orders", `select id from triumvir_step where kind = 'durable-${n}'`), []);
  });

  test("a repeated message is done only after a write, also beside another block", async (test) => {
    const [n, consumer] = [nextNumber(), client({ databases: { orders: pool } })];
    const receive = (t) => t.at("orders", ignore, { once: ["durable", n] });
    await consumer.transact(receive);
    await query("orders", "delete from triumvir_received where consumer = ''");
    const allow = await refusing(test, "triumvir_received", "consumer = ''");
    await assert.rejects(consumer.transact(receive), /refusing/);
    await allow();
    const busy = async (db) => {
      for (;;) await db.query(`delete from t where n = ${n}`).then(() => db.query(insert(n)));
    };
    await assert.rejects(
      consumer.transact((t) => Promise.all([t.at("orders", busy), receive(t)])),
      AlreadyDone,
    );
    await assertRows(n, []);
  });

  // The server treats a session that waits for a row's lock like one that waits for the standby server.
  test("attempts that time out in their commit leave no sessions beyond the pool", async (test) => {
    const [n, own] = [nextNumber(), closing(newPool("orders", "app", 1))];
    const holder = await (isMysql ? pool.getConnection() : pool.connect());
    const waiting = isMysql
      ? "select id from information_schema.processlist where id <> connection_id() and info"
      : "select pid as id from pg_stat_activity where wait_event_type = 'Lock' and query";
    const sessions = () => query("orders", `${waiting} like '%INSERT%durable-${n}%'`);
    let held;
    const hold = async ({ key }, db) => {
      await db.query(isMysql ? "set innodb_lock_wait_timeout = 300" : "set local lock_timeout = 0");
      await (held ??= holder.query(`insert into triumvir_step values ('${key}', 'other', 1, 'a/1', 'a', false, '7')`));
    };
    const saga = client({ databases: { own } }).saga(`durable-${n}`);
    await holder.query("begin");
    try {
      working(test, saga.local("write", "own", hold, { timeout: 1000, pause: 1, pauseMax: 1 }), { concurrency: 1 });
      const handle = await saga.start(1);
      await until(async () => (await sessions()).length);
      const earlier = (await handle.describe()).failures ?? 0;
      await described(handle, ({ failures }) => failures >= earlier + 4);
      // The server may still be ending one.
      assert((await sessions()).length <= 2);
    } finally {
      await holder.query("rollback");
      holder.release();
    }
    assert.equal(await ending(saga.handle(1)), "done");
  });

  if (isMysql) {
    test("the write commits in any mode, and the session keeps its settings", async (test) => {
      const own = closing(mysql.createPool({ ...settings("orders", "app"), connectionLimit: 1 }));
      await own.query("set session transaction isolation level read uncommitted");
      await own.query(`set autocommit = 0${isMariadb ? ", sql_mode = oracle" : ""}`);
      assert.equal(await ending(started(test, own, plant)), "done");
      assert.deepEqual(rowsOf(await own.query("select @@autocommit as a")), [{ a: 0 }]);
    });
    return;
  }

  test("after a doubtful commit, each library confirms its marker, and the hooks run once", async (test) => {
    const [numbers, hooks] = [[], []];
    await atCommit(test, "if new.at_millis > 0 then raise warning 'cancelled'; end if");
    const run = async (library) => {
      const [n, own] = [nextNumber(), closing(guarded(await library.open("orders", "app")), library.close)];
      numbers.push(n);
      const write = async (step, db) => {
        step.onCommit(() => hooks.push(n));
        await library.write(db, n);
      };
      assert.equal(await ending(started(test, own, write, n)), "done");
      await assertRows(n, [n], []);
    };
    await Promise.all(Object.values(LIBRARIES).map(run));
    await until(() => hooks.length >= numbers.length);
    assert.deepEqual(hooks.sort(), numbers.sort());
  });

  test("each library sees the warning of a commit", async (test) => {
    const allow = await atCommit(test, "raise warning 'the wait is cancelled'");
    const failed = async (name, wrap) => {
      const { open, close } = LIBRARIES[name];
      const saga = await started(test, closing(wrap(await open("orders")), close), ignore);
      assert.match(await failure(saga), /standby server may lack/, name);
      return saga;
    };
    const sagas = await Promise.all(Object.keys(LIBRARIES).flatMap((name) => [failed(name, guarded), failed(name, (db) => db)]));
    await allow();
    for (const saga of sagas) assert.equal(await ending(saga), "done");
  });

  test("a commit with a warning is not reported, even if the session hides warnings", async (test) => {
    const own = closing(new pg.Pool({ database: "orders", options: "-c client_min_messages=error" }));
    const [n, allow] = [nextNumber(), await atCommit(test, "raise warning 'the wait is cancelled'")];
    const saga = await started(test, own, (_, db) => db.query(insert(n)).then(ignore));
    assert.match(await failure(saga), /standby server may lack/);
    await allow();
    assert.equal(await ending(saga), "done");
    await assertRows(n, [n], []);
  });

  test("a library that hides warnings reports nothing while there is a standby server", async (test) => {
    // Only this pool's sessions see a standby server, so that no other test waits for it.
    const pool = new pg.Pool({ database: "orders", options: "-c search_path=public,pg_catalog" });
    const allow = await altered(
      test,
      `create function public.current_setting(text) returns text language sql as
         $$ select case $1 when 'synchronous_standby_names' then '*' else pg_catalog.current_setting($1) end $$`,
      "drop function public.current_setting",
    );
    const own = closing(new Kysely({ dialect: new PostgresDialect({ pool }) }), (db) => db.destroy());
    const saga = await started(test, own, ignore);
    assert.match(await failure(saga), /guarded pool of pg/);
    await allow();
    assert.equal(await ending(saga), "done");
  });

  test("commits wait for the standby server, even if the session does not", async (test) => {
    const own = closing(new pg.Pool({ database: "orders", options: "-c synchronous_commit=local" }));
    await atCommit(test, "assert current_setting('synchronous_commit') = 'on'");
    for (const write of [ignore, plant]) assert(!(await failure(await started(test, own, write))));
  });
});
