// Local steps. Their database is registered as `own`, which is no participant.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import mysql from "mysql2/promise";
import pg from "pg";
import { Later, Refused } from "triumvir";
import { guarded, LIBRARIES } from "./libraries.mjs";
import * as shop from "./shop.mjs";

const { assertRows, behindGateway, client, described, ending, gate, ignore, insert, isMysql, newPool } = shop;
const { nextNumber, query, raise, rowsOf, settings, triumvir, until, workersStopped, working } = shop;
const TEXT = "a'\\ \"?$1 :x é 🙂\0";
const DAY = 86_400_000;
/** A test sees the error of the first attempt, however busy the machine is. */
const ONCE = { timeout: 300_000, pause: 300_000 };

const count = async (where) =>
  Number((await query("orders", `select count(*) as n from triumvir_step where ${where}`))[0].n);
const failure = async (saga) => (await described(await saga, ({ error }) => error)).error;

/** As if other attempts had committed them. */
function plant(kind, at, ids, value = "null") {
  const rows = ids.map((id) => `('${id}', '${kind}', ${at}, 'a/1', 'a', false, '${value}')`);
  return query("orders", `insert into triumvir_step values ${rows}`);
}

describe("local steps, with each library", () => {
  const opened = [];
  after(() => workersStopped().then(() => Promise.all(opened.map((close) => close()))));

  for (const [name, library] of Object.entries(LIBRARIES)) {
    test(`${name} creates the table, commits once, refuses, and deletes old markers`, async (test) => {
      const own = guarded(await library.open("orders", "app"));
      opened.push(() => library.close(own));
      await query("orders", "drop table if exists triumvir_step");
      const [n, hooks] = [nextNumber(), []];
      const write = async (step, db) => {
        step.onCommit(() => hooks.push(step.sagaKey));
        await library.write(db, step.input);
        const inner = library.transaction(db, (tx) => library.write(tx, step.input + 1).then(() => raise()));
        await assert.rejects(inner, shop.OutOfStock);
        if (step.sagaKey === "refused") throw new Refused(TEXT);
        if (step.sagaKey === "late") await plant("other", Date.now(), [step.key], '"é 🙂"');
        return TEXT;
      };
      const saga = client({ databases: { own } }).saga(`local-${n}`).local("write", "own", write, ONCE);
      working(test, saga);
      const runs = { "done '\\?": n, refused: nextNumber(), late: nextNumber() };
      const ends = await Promise.all(Object.entries(runs).map(([key, input]) => ending(saga.start(key, input))));
      assert.deepEqual(ends, ["done", "undone", "done"]);
      const [done, refused, late] = await Promise.all(Object.keys(runs).map((key) => saga.handle(key).describe()));
      assert.deepEqual([done.results.write, refused.cause, late.results.write], [TEXT, TEXT.slice(0, -1), "é 🙂"]);
      for (const input of Object.values(runs)) await assertRows(input, input === n ? [n] : [], []);
      await until(() => hooks.length);
      assert.deepEqual(hooks, ["done '\\?"]);
      const markers = await query(
        "orders",
        `select saga, value from triumvir_step where kind = 'local-${n}' order by saga`,
      );
      assert.deepEqual(
        markers.map(({ saga, value }) => [saga, value]),
        [
          [done.name, JSON.stringify(TEXT)],
          [refused.name, refused.cause],
        ],
      );

      const kind = `swept-${n}`;
      await plant(
        kind,
        Date.now() - 8 * DAY,
        Array.from({ length: 600 }, (_, i) => `old-${i}`),
      );
      await plant(kind, Date.now() - 6 * DAY, ["young"]);
      await plant("other", 0, ["foreign"]);
      const sweeping = client({ databases: { own } }).saga(kind).local("one", "own", ignore);
      working(test, sweeping, { concurrency: 1 });
      assert.equal(await ending(sweeping.start(1)), "done");
      await until(async () => !(await count("id like 'old-%'")));
      assert.equal(await count("id in ('young', 'foreign')"), 2);
    });
  }
});

describe("local steps", () => {
  const own = guarded(newPool("orders", "app"));
  const databases = { own, stock: shop.auditors.stock };
  const local = client({ databases });
  after(() => workersStopped().then(() => own.end()));

  test("need no right to create the table if it exists, and otherwise say what to do", async (test) => {
    await query("orders", "drop table if exists triumvir_step");
    const narrow = isMysql ? newPool("orders") : new pg.Pool({ database: "orders", user: "narrow" });
    const saga = client({ databases: { narrow } })
      .saga("narrow")
      .local("one", "narrow", ignore, { timeout: 300_000, pauseMax: 100 });
    const stop = working(test, saga, { concurrency: 1 });
    const [, create] = /may not create it.*DELETE on it: (.*)/.exec(await failure(saga.start(1)));
    await query("orders", create);
    await query("orders", `grant select, insert, delete on triumvir_step to ${isMysql ? "shop" : "narrow"}`);
    assert.equal(await ending(saga.handle(1)), "done");
    void stop().then(() => narrow.end());
  });

  describe("at the same time", { concurrency: true }, () => {
    test("a choice is stored in the marker, and the marker's choice counts", async (test) => {
      async function choose(step, db) {
        if (step.sagaKey === "rival") await plant("other", Date.now(), [step.key], '>{"result":"theirs","goto":"left"}');
        else await db.query(insert(step.input));
        if (step.sagaKey === "own" && !step.progress) throw new Later(1, { progress: true });
        step.goTo("right");
        step.wakeAfter(1);
        return "ours";
      }
      const saga = local
        .saga("chosen")
        .local("choose", "own", choose, ONCE)
        .call("left", (call) => call.end())
        .call("right", ignore);
      working(test, saga);
      const n = nextNumber();
      for (const key of ["own", "rival"]) assert.equal(await ending(saga.start(key, n)), "done");
      assert.deepEqual((await saga.handle("own").describe()).results, { choose: "ours", right: null });
      assert.deepEqual((await saga.handle("rival").describe()).results, { choose: "theirs", left: null });
      assert.deepEqual(await query("orders", "select value from triumvir_step where kind = 'chosen'"), [
        { value: '>{"result":"ours","goto":"right","after_millis":1}' },
      ]);
      await assertRows(n, [n], []);
    });

    test("a marker that the cluster refuses is stuck, and has taken effect", async (test) => {
      const key = "🙂".repeat(500);
      const rival = (step) => plant("other", Date.now(), [step.key], `{"${key}":1,"${key}":2}`).then(ignore);
      const saga = local.saga("unreportable").local("write", "own", rival, ONCE);
      working(test, saga);
      const { stuck, took_effect } = await described(await saga.start(1), ({ error }) => error);
      assert.match(String(stuck), /duplicate key/);
      assert.equal(took_effect, true);
    });

    test("the cluster hands out the SQL once", async (test) => {
      let asked = 0;
      const change = async (last, forward) => {
        const [status, answer] = await forward();
        if (last !== "markers") return [status, answer];
        asked++;
        return [status, JSON.parse(JSON.stringify(answer).replaceAll("{step}", "'handed'"))];
      };
      const saga = (await behindGateway(test, change, { databases })).saga("sql");
      const stop = working(test, saga.local("write", "own", ignore, ONCE));
      await Promise.all([1, 2].map((key) => ending(saga.start(key))));
      await stop();
      assert.deepEqual([await count("kind = 'sql' and step = 'handed'"), asked], [2, 1]);
    });

    test("careless functions commit nothing", async (test) => {
      const mistakes = {
        commit: [(_, db) => db.query("commit"), /COMMIT inside/],
        ignored: [(_, db) => db.query("select * from nothing").catch(ignore), /has failed, and the program went on/],
        stray: [() => own.query("select 1"), /would commit by itself/],
        other: [(step) => step.at("stock", ignore).catch(ignore), /works only at own, and cannot enter stock/],
        add: [(step) => step.add("keys", { operations: [] }), /cannot add a part/],
        publish: [(step) => step.add("events", { publish: [{ to: "a", data: 1 }] }), /give its handle to `outbox`/],
        start: [(step) => local.saga("inner").start(1, 1, { transaction: step }), /cannot start a saga/],
        deep: [() => shop.nest(33), /cannot hold.*32 levels/],
        large: [() => "x".repeat(16_383), /16385 bytes/],
        together: [() => "x".repeat(16_382), /16384 bytes/],
      };
      const careless = async (step, db) => {
        await step.at("own", (again) => again.query(insert(step.input)));
        return mistakes[step.sagaKey][0](step, db);
      };
      const saga = local.saga("careless").local("write", "own", careless, ONCE);
      working(test, saga);
      for (const [key, [, pattern]] of Object.entries(mistakes)) {
        const n = nextNumber();
        assert.match(await failure(saga.start(key, n)), pattern);
        await saga.handle(key).cancel();
        assert.equal(await ending(saga.handle(key)), "undone");
        await assertRows(n, []);
      }
    });

    test("an attempt that finds the last item gone reports the one that has taken it", async (test) => {
      const take = async (step) => {
        await plant("last", Date.now(), [step.key], '"taken"');
        throw step.sagaKey === "refuses" ? new Refused("sold out") : new Error("no row");
      };
      for (const pivot of [false, true]) {
        const saga = local.saga(`last-${pivot}`).call("first", ignore, { pivot }).local("take", "own", take);
        working(test, saga);
        for (const key of ["refuses", "fails"]) {
          assert.equal(await ending(saga.start(key)), "done");
          assert.equal((await saga.handle(key).describe()).results.take, "taken");
        }
      }
    });

    test("a refused compensation leaves no marker, and a step that is given up leaves one", async (test) => {
      const saga = local.saga("closed").local("first", "own", ignore, { undo: () => raise(new Refused("no")) });
      working(
        test,
        saga.local("second", "own", () => raise(), { attempts: 2, pause: 1 }),
      );
      await described(await saga.start(1), ({ state }) => state === "stuck");
      const markers = await query(
        "orders",
        "select step, refused from triumvir_step where kind = 'closed' order by step",
      );
      assert.deepEqual(
        markers.map(({ step, refused }) => `${step} ${+refused}`),
        ["first 0", "second 1"],
      );
    });

    test("an attempt that is more than a day old commits neither work nor a refusal", async (test) => {
      const change = async (_, forward) => {
        const [status, answer] = await forward();
        if (answer.local) answer.local.at_millis -= DAY + 60_000;
        return [status, answer];
      };
      const n = nextNumber();
      const write = (step, db) => (step.input ? db.query(insert(n)).then(ignore) : raise(new Refused("no")));
      const old = (await behindGateway(test, change, { databases })).saga("aged");
      working(test, old.local("write", "own", write, ONCE));
      for (const key of [0, 1])
        assert.match(await failure(triumvir.saga("aged").start(key, key)), /more than a day old/);
      await assertRows(n, []);
      assert.equal(await count("kind = 'aged'"), 0);
    });

    test("a marker that cannot be read makes a refusal an error", async (test) => {
      let isDown = false;
      const [take, pool] = [isMysql ? "getConnection" : "connect", newPool("orders", "app")];
      const core = pool.pool ?? pool;
      const usual = core[take].bind(core);
      core[take] = (callback) => (isDown ? (callback ?? raise)(new Error("down")) : usual(callback));
      const saga = client({ databases: { pool } }).saga("down");
      saga.local("one", "pool", () => ((isDown = true), raise(new Refused("no"))), ONCE);
      const stop = working(test, saga, { concurrency: 1 });
      assert.match(await failure(saga.start(1)), /down/);
      assert.equal((await saga.handle(1).describe()).undo, false);
      void stop().then(() => pool.end());
    });

    test("a step that waits for its pool or hangs loses no connection, and one is enough", async (test) => {
      const [n, one, hangs] = [nextNumber(), newPool("orders", "app", 1), [gate()]];
      const taken = await (isMysql ? one.getConnection() : one.connect());
      const write = (_, db) => db.query(insert(n)).then(() => hangs.pop());
      const saga = client({ databases: { one } })
        .saga("hangs")
        .local("write", "one", write, { timeout: 400, pause: 1 });
      const stop = working(test, saga, { concurrency: 1 });
      await described(await saga.start(1), ({ failures }) => failures);
      taken.release();
      assert.equal(await ending(saga.start(1)), "done");
      await assertRows(n, [n], []);
      void stop().then(() => one.end());
    });

    test("steps use their connection again, have their settings, and keep their markers in one table", async (test) => {
      const given = settings("orders", "app");
      const single = isMysql ? await mysql.createConnection(given) : await new pg.Client(given).connect();
      const ask = async (db, what) => Object.values(rowsOf(await db.query(`select ${what}`))[0])[0];
      const look = async (_, db) => {
        await db.query(isMysql ? "do 0" : "set local search_path = pg_catalog");
        const limit = "current_setting('idle_in_transaction_session_timeout') <> '0'";
        if (!isMysql) assert(await ask(db, `${limit} and current_setting('transaction_isolation') = 'serializable'`));
        return ask(db, isMysql ? "connection_id()" : "pg_backend_pid()");
      };
      const one = newPool("orders", "app", 1);
      for (const [name, database] of Object.entries({ single, one })) {
        const saga = client({ databases: { database } }).saga(`again-${name}`);
        for (const step of "abc") saga.local(step, "database", look, { ...ONCE, isolation: "serializable" });
        const stop = working(test, saga, { concurrency: 1 });
        assert.equal(await ending(saga.start(1)), "done");
        assert.equal(new Set(Object.values((await saga.handle(1).describe()).results)).size, 1);
        void stop().then(() => database.end());
      }
    });
  });
});
