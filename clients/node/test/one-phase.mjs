// Which transactions commit in one phase, and the table that they need. one-phase-lost.mjs has the lost answers.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { before, describe, test } from "node:test";
import { Kysely, PostgresDialect } from "kysely";
import mysql from "mysql2/promise";
import pg from "pg";
import { AlreadyDone, Malformed, outbox, Unavailable } from "triumvir";
import { guarded, LIBRARIES } from "./libraries.mjs";
import * as helpers from "./one-phase-helpers.mjs";
import * as shop from "./shop.mjs";

const { alone, assertInOnePhase, assertThroughCluster, committed, countMarkers } = helpers;
const { ID, keyOf, marker, opened, PLAIN, write } = helpers;
const { assertRows, client, ending, ignore, insert, isMariadb, isMysql, mistake, newPool, nextNumber, OutOfStock } = shop;
const { query, raise, rowsOf, serve, serverFor, settings, triumvir, warnings, working } = shop;

const IN_POSTGRES = ["BEGIN; DECLARE; SELECT", "insert", "CLOSE; INSERT; COMMIT"];
const IN_MYSQL = ["SET", "XA START", "insert", "INSERT", "SET", "XA END", "XA COMMIT"];
const IN_MARIADB = ["SET", "XA START", "insert", "BEGIN NOT ATOMIC INSERT; SET; XA END; XA COMMIT; END"];

const dropTable = () => query("orders", "drop table if exists triumvir_commit");
const read = (db) => db.query("select count(*) from t");
const both = async (test, library) => ({
  orders: await opened(test, "orders", library),
  stock: await opened(test, "stock", library),
});
const withCluster = (databases, options) => client({ databases, onePhase: true, ...options });

function closing(test, pool) {
  test.after(() => pool.end());
  return pool;
}

describe("one-phase commits, with each library", () => {
  for (const [name, library] of Object.entries(LIBRARIES)) {
    test(`${name} creates the table, commits alone, and uses the cluster for two writers`, async (test) => {
      await dropTable();
      const [databases, n, hooks] = [await both(test, library), nextNumber(), []];
      const own = await alone(test, databases);
      const work = async (t) => {
        t.onCommit(() => hooks.push(t.id, t.firstAttempt));
        if (!isMysql) await t.at("stock", (db) => library.run(db, "select 1 as one"));
        await t.at("orders", (db) => library.write(db, n));
      };
      await assert.rejects(own.transact((t) => work(t).then(() => raise())), OutOfStock);
      await assertRows(n, []);
      assert.equal(await countMarkers(), 0);
      const id = await assertInOnePhase(own, work);
      assert.deepEqual(hooks, [id, id]);
      await assertRows(n, [n], []);

      const careless = (db) => library.write(db, n + 1).then(() => library.run(db, "commit"));
      await assert.rejects(own.transact((t) => t.at("orders", careless)), mistake(/COMMIT inside/));
      if (!isMysql) {
        const twice = (t) => t.at("orders", (db) => library.run(db, "insert into late values (1), (1)"));
        await assert.rejects(own.transact(twice), shop.saying(/late_n_key/));
      }
      await assertRows(n, [n], []);
      assert.equal(await countMarkers(), 1);

      const m = nextNumber();
      await assertThroughCluster(withCluster(databases), async (t) => {
        for (const at of shop.DATABASES) await t.at(at, (db) => library.write(db, m));
      });
      await assertRows(m, [m]);
    });
  }
});

describe("one-phase commits", () => {
  before(async () => {
    const orders = newPool("orders", "app");
    await withCluster({ orders }).transact((t) => t.at("orders", ignore));
    await orders.end();
  });

  test("a new client commits while its replica's port is closed", async (test) => {
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const replicas = [`127.0.0.1:${server.address().port}`];
    await once(server.close(), "close");
    const [own, n] = [withCluster({ orders: await opened(test) }, { replicas }), nextNumber()];
    await assertInOnePhase(own, (t) => t.at("orders", write(n)));
    await assertRows(n, [n], []);
  });

  test("work that needs the cluster is rolled back while that is down", async (test) => {
    const replicas = [await serve(test, ({ socket }) => socket.destroy())];
    const [own, n] = [withCluster(await both(test), { replicas, patience: 0 }), nextNumber()];
    await assert.rejects(own.transact((t) => Promise.all(shop.DATABASES.map((at) => t.at(at, write(n))))), Unavailable);
    await assertRows(n, []);
  });

  test("a client without the setting leaves the table alone", async (test) => {
    await assertThroughCluster(client({ databases: await both(test) }), (t) => t.at("orders", write(nextNumber())));
  });

  test("what the cluster must know goes through it", async (test) => {
    const databases = await both(test);
    const own = withCluster(databases);
    const saga = own.saga(`one-phase-${nextNumber()}`).wait("go");
    working(test, saga);
    const second = (n) => `with w as (${insert(n)} returning n) select n from w`;
    const conditions = {
      "the id": (t) => t.id,
      "the first attempt": (t) => t.firstAttempt,
      "the id, in a nested call": (transaction) => own.transact((t) => t.id, { transaction }),
      "a part": (t, n) => t.add("keys", { operations: [{ put: { key: `one-phase-${n}`, value: "1" } }] }),
      "a start": (transaction) => saga.start(1, null, { transaction }),
      "a signal": (transaction) => saga.handle(1).signal("go", null, { transaction }),
      ...(isMysql
        ? { "a second database": (t) => t.at("stock", read) }
        : {
            "a hidden write": (t) => t.at("stock", (db) => db.query(second(nextNumber()))),
            "a locked row": (t) => t.at("stock", (db) => db.query("select from t limit 1 for share")),
            "a serializable reader": (t) => t.at("stock", read, { isolation: "serializable" }),
          }),
    };
    for (const [name, condition] of Object.entries(conditions)) {
      const n = nextNumber();
      await test.test(name, async () => {
        await assertThroughCluster(own, (t) => t.at("orders", write(n)).then(() => condition(t, n)));
        await assertRows(n, [n], []);
      });
    }
    assert.equal(await ending(saga.handle(1)), "done");
  });

  test("a retry goes through the cluster if the program knows its first attempt", async (test) => {
    const own = withCluster(await both(test), { retryOn: (error) => error instanceof OutOfStock });
    let firstAttempt;
    await assertThroughCluster(own, async (t) => {
      await t.at("orders", write(nextNumber()));
      if (firstAttempt) return;
      firstAttempt = t.id;
      raise();
    });
    const work = (t) => t.at("orders", write(nextNumber()));
    await assertThroughCluster(own, work, { firstAttempt });
    assert.match(await committed(own, work, { firstAttempt: `orders/${keyOf(0)}` }), ID);
  });

  test("steps and joined transactions go through the cluster", async (test) => {
    const [own, n, before] = [withCluster(await both(test)), nextNumber(), await countMarkers()];
    const saga = own.saga(`one-phase-${n}`).step("write", (step) => step.at("orders", write(n)).then(ignore));
    working(test, saga);
    assert.equal(await ending(saga.start(1)), "done");
    const joined = async (t) => {
      t.add("orders", { prepared: true });
      await own.join(t.id).at("orders", write(n + 1));
      raise();
    };
    await assert.rejects(triumvir.transact(joined), OutOfStock);
    await assertRows(n, [n], []);
    assert.equal(await countMarkers(), before);
  });

  test("a wrong database is refused before anything is prepared", async (test) => {
    const [{ orders, stock }, n] = [await both(test), nextNumber()];
    const work = (t) => Promise.all(shop.DATABASES.map((at) => t.at(at, write(n))));
    await assert.rejects(withCluster({ orders: stock, stock: orders }).transact(work), mistake(/leads to another database/));
    await assertRows(n, []);
  });

  test("an id from a wrong clock is replaced before anything is prepared", async (test) => {
    const [databases, { now }] = [await both(test), Date];
    const mocked = test.mock.method(Date, "now");
    for (const skew of [600_000, -600_000]) {
      mocked.mock.mockImplementation(() => now() + skew);
      const [n, from] = [nextNumber(), warnings.length];
      let calls = 0;
      await assertThroughCluster(withCluster(databases), async (t) => {
        if (calls++) assert(t.firstAttempt <= t.id, "the first attempt is in the future");
        await t.at("orders", write(n));
        await t.at("stock", write(n));
      });
      assert.equal(calls, 2);
      assert(warnings.slice(from).some((line) => /differs from the cluster's by \d+ seconds/.test(line)));
      await assertRows(n, [n]);
    }
  });

  test("a role that cannot use the table goes through the cluster, with one warning", async (test) => {
    if (!isMysql) {
      await query("orders", "grant insert on t to narrow");
      test.after(() => query("orders", "revoke insert on t from narrow"));
    }
    const orders = await opened(test, "orders", PLAIN, isMysql ? "shop" : "narrow");
    for (const change of [ignore, dropTable]) {
      await change();
      const lines = [];
      const own = withCluster({ orders }, { logger: { warn: (line) => lines.push(line) } });
      for (const n of [nextNumber(), nextNumber()]) await assertThroughCluster(own, (t) => t.at("orders", write(n)));
      assert.equal(lines.filter((line) => /orders: .* through the cluster.*CREATE TABLE .*triumvir_commit/.test(line)).length, 1);
    }
  });

  test("after the table is dropped, one commit fails, and the next creates it", async (test) => {
    const [own, n] = [await alone(test, { orders: await opened(test) }), nextNumber()];
    await assertInOnePhase(own, (t) => t.at("orders", write(n)));
    await dropTable();
    await assert.rejects(own.transact((t) => t.at("orders", write(n + 1))), /triumvir_commit/);
    await assertRows(n, [n], []);
    await assertInOnePhase(own, (t) => t.at("orders", write(n + 1)));
  });

  test("old rows are deleted at the first use and after 256 commits, and young ones are not", async (test) => {
    const own = await alone(test, { orders: await opened(test) });
    const plant = async (minutes) => {
      const id = keyOf(minutes);
      await query("orders", `insert into triumvir_commit values ('${id}', false)`);
      return `orders/${id}`;
    };
    const work = (t) => t.at("orders", (db) => db.query("delete from t where n = -1"));
    const [young, old] = [await plant(80), await plant(100)];
    await own.transact(work);
    assert.equal(await marker(old), undefined);
    const next = await plant(100);
    for (let i = 1; i < 256; i++) await own.transact(work);
    assert.equal(await marker(next), "committed");
    await own.transact(work);
    assert.deepEqual([await marker(next), await marker(young)], [undefined, "committed"]);
  });

  test("a connection returns as it came, and a commit costs these round trips", async (test) => {
    const given = settings("orders", "app");
    const single = isMysql ? await mysql.createConnection(given) : await new pg.Client(given).connect();
    const session = isMysql
      ? "connection_id(), @@innodb_lock_wait_timeout, @@autocommit /*M! , @@in_transaction */"
      : "pg_backend_pid(), now() = statement_timestamp() as is_new, (select count(*) from pg_cursors), " +
        "(select string_agg(name || setting, ',' order by name) from pg_settings)";
    const [pool, sent] = [newPool("orders", "app", 1), []];
    pool.on(isMysql ? "connection" : "connect", (connection) => {
      const { query } = connection;
      connection.query = (given, ...rest) => {
        sent.push((given.sql ?? given.text ?? given).replace(/^\/\*M!.*?\*\/ /, "").match(/(?<=^|; )(BEGIN NOT ATOMIC |XA )?\w+/g).join("; "));
        return query.call(connection, given, ...rest);
      };
    });
    for (const orders of [closing(test, single), closing(test, pool)]) {
      const look = async () => rowsOf(await orders.query(`select ${session}`));
      const [before, own] = [await look(), await alone(test, { orders })];
      for (const n of [nextNumber(), nextNumber()]) {
        await assertInOnePhase(own, (t) => ((sent.length = 0), t.at("orders", write(n))));
      }
      assert.deepEqual(await look(), before);
    }
    const expected = isMariadb ? IN_MARIADB : isMysql ? IN_MYSQL : IN_POSTGRES;
    // Once a second, MariaDB and MySQL are asked for the status of their replication.
    assert.deepEqual(sent.filter((words) => !isMysql || words !== "SELECT"), [...expected, "select"]);
  });

  test("`once` and the rows of the outbox are ordinary writes", async (test) => {
    await query("stock", "drop table if exists triumvir_outbox");
    await query("stock", execFileSync("triumvir", ["outbox", "table", isMysql ? "mariadb" : "postgres"], { encoding: "utf8" }));
    test.after(() => query("stock", "drop table triumvir_outbox"));
    const [own, n] = [await alone(test, { stock: await opened(test, "stock") }), nextNumber()];
    const publish = (db) => outbox(db).publish("events", { to: "orders", data: n });
    const work = (t) => t.at("stock", publish, { once: ["one-phase", n] });
    assert.equal(await own.abort(await committed(own, work)), "committed");
    await assert.rejects(own.transact(work), AlreadyDone);
    assert.equal((await query("stock", "select part from triumvir_outbox")).length, 1);
  });

  test("errors and warnings have the id that the database settles", async (test) => {
    const lines = [];
    const own = await alone(test, { orders: await opened(test) }, { logger: { warn: (line) => lines.push(line) } });
    let kept;
    const work = (t) => {
      t.onCommit(() => raise());
      return t.at("orders", (db) => write(nextNumber())((kept = db)));
    };
    const { triumvirId } = await own.transact(work).then(assert.fail, (error) => error);
    assert.equal(await own.abort(triumvirId), "committed");
    await assert.rejects(read(kept), mistake(/after its block/));
    assert.deepEqual(lines.map((line) => line.includes(`transaction ${triumvirId} is committed`)), [true, true]);
  });

  test("inside a test's transaction, the setting has no effect", async (test) => {
    const [server, orders, n] = [await serverFor(test), await opened(test), nextNumber()];
    const [own, before] = [withCluster({ orders }), await countMarkers()];
    const outer = await (isMysql ? orders.getConnection() : orders.connect());
    await outer.query("begin");
    server.attach(own, { inside: { orders: outer } });
    assert.match(await committed(own, (t) => t.at("orders", write(n))), /^\w{8}-\w{4}-7/);
    assert.equal(rowsOf(await outer.query(`select n from t where n = ${n}`)).length, 1);
    await outer.query("rollback");
    outer.release();
    await assertRows(n, []);
    assert.equal(await countMarkers(), before);
  });

  if (isMysql) {
    test("in MySQL, a marker that has committed before a failed XA END is not taken for the work", async (test) => {
      const [orders, n] = [closing(test, newPool("orders", "app")), nextNumber()];
      let [calls, isDeadlocked] = [0, false];
      // It plays MySQL after a procedure has swallowed a deadlock.
      const played = async (sql) => {
        if (sql === "SELECT version()") return "SELECT '8.4.0'";
        if (!isDeadlocked) return sql;
        if (sql.startsWith("INSERT")) return query("orders", sql.replace(/\/\*M!.*?\*\//, "")).then(() => "DO 0");
        if (!sql.startsWith("XA END")) return sql;
        isDeadlocked = false;
        return "SIGNAL SQLSTATE 'XA102' SET MYSQL_ERRNO = 1614";
      };
      orders.on("connection", (connection) => {
        const { query } = connection;
        connection.query = (given, ...rest) =>
          void played(given.sql ?? given).then((sql) => void query.call(connection, given.sql ? { ...given, sql } : sql, ...rest));
      });
      await assertInOnePhase(await alone(test, { orders }), async (t) => {
        await t.at("orders", write(n + calls));
        isDeadlocked = !calls++;
      });
      await assertRows(n, [n + 1], []);
    });
    return;
  }

  test("a writer that may not insert its marker goes through the cluster", async (test) => {
    const own = withCluster({ orders: await opened(test) });
    const after = (sql, n) => (t) => t.at("orders", (db) => write(n)(db).then(() => db.query(sql)));
    for (const sql of ["set local role narrow", "select set_config('role', 'narrow', true)", "set transaction read only"]) {
      const n = nextNumber();
      await assertThroughCluster(own, after(sql, n));
      await assertRows(n, [n], []);
    }
    const readOnly = (db) => db.query("set transaction read only").then(() => read(db));
    await assertThroughCluster(own, (t) => t.at("orders", readOnly, { isolation: "serializable" }));
    await assertInOnePhase(own, after("set local work_mem = '8MB'", nextNumber()));
  });

  test("a transaction that only reads needs neither the cluster nor a right to write", async (test) => {
    await query("orders", "grant select on t to narrow");
    test.after(() => query("orders", "revoke select on t from narrow"));
    const readOnly = closing(test, new pg.Pool({ database: "orders", options: "-c default_transaction_read_only=on" }));
    const before = await countMarkers();
    for (const orders of [await opened(test), await opened(test, "orders", PLAIN, "narrow"), readOnly]) {
      const own = await alone(test, { orders }, { logger: { warn: (line) => warnings.push(`reader: ${line}`) } });
      const id = await committed(own, (t) => t.at("orders", (db) => db.query("set transaction read only").then(() => read(db))));
      await assert.rejects(own.abort(id), Malformed);
    }
    assert.deepEqual(warnings.filter((line) => line.startsWith("reader: ")), []);
    assert.equal(await countMarkers(), before);
  });

  test("work that a hidden ROLLBACK has undone is not taken for a reader", async (test) => {
    const [single, n] = [closing(test, await new pg.Client(settings("orders")).connect()), nextNumber()];
    const hidden = single.query.bind(single);
    const block = (db) => db.query(`with w as (${insert(n)}) select`).then(() => hidden("rollback"));
    await assert.rejects((await alone(test, { single })).transact((t) => t.at("single", block)), mistake(/ROLLBACK inside/));
    await assertRows(n, []);
  });

  test("with a standby server, a library that hides warnings goes through the cluster", async (test) => {
    // Only these pools' sessions see a standby server, so that no other test waits for it.
    const newOne = () => new pg.Pool({ database: "orders", options: "-c search_path=public,pg_catalog" });
    const above = (pool) => new Kysely({ dialect: new PostgresDialect({ pool }) });
    const [blind, seeing] = [above(newOne()), above(guarded(newOne()))];
    test.after(() => Promise.all([blind.destroy(), seeing.destroy()]));
    const work = (t) => t.at("orders", (db) => LIBRARIES.Kysely.write(db, nextNumber()));
    await assertInOnePhase(withCluster({ orders: blind }), work);
    await query(
      "orders",
      `create function public.current_setting(text) returns text language sql as
         $$ select case $1 when 'synchronous_standby_names' then '*' else pg_catalog.current_setting($1) end $$`,
    );
    test.after(() => query("orders", "drop function public.current_setting"));
    await assertThroughCluster(withCluster({ orders: blind }), work);
    await assertInOnePhase(withCluster({ orders: seeing }), work);
  });
});
