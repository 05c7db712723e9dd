// The mistakes that are special to Node.js and its drivers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import mysql from "mysql2";
import pg from "pg";
import { guarded, Unknown } from "triumvir";
import {
  assertRows,
  client,
  gate,
  ignore,
  insert,
  isMariadb,
  isMysql,
  mistake,
  nextNumber,
  OutOfStock,
  query,
  raise,
  settings,
  warnings,
} from "./shop.mjs";
import { withPool } from "./stacks.mjs";

const checkOut = (pool) => pool.connect?.() ?? pool.getConnection();

/** A pool for `orders` with one connection and callbacks. */
function smallPool(test) {
  const options = settings("orders");
  const pool = isMysql ? mysql.createPool({ ...options, connectionLimit: 1 }) : new pg.Pool({ ...options, max: 1 });
  test.after(() => pool.end());
  return guarded(pool);
}

withPool("careless code", (stack) => {
  const { client: triumvir, databases } = stack;
  const source = databases.orders;
  /** A client that has this as its `orders`. */
  const on = (orders) => client({ databases: { ...databases, orders } });

  test("release() does not take the connection from the block, and end() fails it", async () => {
    const release = async (db) => {
      db.release();
      if (isMysql) source.releaseConnection(db.connection);
      await triumvir.independent(() => source.query("rollback"));
    };
    await stack.order(release).commits();
    await stack.order((db) => db.end()).fails(mistake(/closed/));
  });

  test("a connection that the application has taken from a pool goes back after its block", async () => {
    const [connection, order] = [await checkOut(source), stack.order()];
    const work = async (db) => {
      connection.release();
      await triumvir.independent(() => source.query("rollback"));
      await db.query(insert(order.n));
      raise();
    };
    await order.fails(OutOfStock, (t) => t.at("orders", work), on(connection));
    await order.commits();
  });

  test("an open transaction does not become part of a block", async () => {
    const [order, other] = [stack.order(), nextNumber()];
    const connection = await checkOut(source);
    for (const text of ["begin", insert(other)]) await connection.query(text);
    await order.fails(mistake(/open transaction/), (t) => t.at("orders", ignore), on(connection));
    for (const text of ["commit", "begin", insert(other + 1)]) await connection.query(text);
    connection.release();
    await order.fails(mistake(/open transaction/));
    await order.commits();
    await assertRows(other, [other], []);
  });

  test("a connection is refused after the commit", async () => {
    const db = await stack.order((db) => db).commits();
    await assert.rejects(db.query("select 1"), mistake(/after its block/));
    await stack.order(() => db.query("select 1").catch(ignore)).fails(mistake(/after its block/));
  });

  test("a block that begins after the commit is refused and logged", async () => {
    const t = await triumvir.transact((t) => t);
    await assert.rejects(stack.at(t, "orders", ignore), mistake(/has ended/));
    assert(warnings.some((line) => line.includes(`${t.id} is committed without`)));
  });

  test("a swallowed error that the server never sees fails the block", async () => {
    for (const values of [7, [isMysql ? undefined : { a: 1n }]]) {
      const send = (db) => (isMysql ? db.execute("select ?", values) : db.query("select $1::text", values));
      await stack.order((db) => send(db).catch(ignore)).fails(mistake(/failed in the driver/));
    }
  });

  test("a lost connection does not end the process, and the work is retried", async (test) => {
    const pool = guarded(
      isMysql ? mysql.createPool(settings("orders", "app")).promise() : new pg.Pool(settings("orders")),
    );
    test.after(() => pool.end());
    const n = nextNumber();
    let calls = 0;
    const work = async (db) => {
      await db.query(insert(n));
      if (calls++) return;
      const closed = new Promise((resolve) => db.connection.stream.once("close", resolve));
      await query("orders", isMysql ? `kill ${db.threadId}` : `select pg_terminate_backend(${db.processID})`);
      await closed;
    };
    await on(pool).transact((t) => t.at("orders", work));
    assert(calls > 1);
    await assertRows(n, [n], []);
  });

  test("a deadlock is retried, also if its error is swallowed", async () => {
    const [row, gates] = [nextNumber(), [gate(), gate()]];
    await query("orders", `${insert(row)}, (${row + 1})`);
    const lock = (db, i) => db.query(`select n from t where n = ${row + i} for update`);
    const orders = [0, 1].map((i) =>
      stack.order(async (db) => {
        await lock(db, i).then(gates[i].open);
        await gates[1 - i];
        await lock(db, 1 - i).catch(ignore);
      }),
    );
    await Promise.all(orders.map((order) => order.commits()));
    // In MariaDB and MySQL, a lock timeout could come first on a slow machine, and needs no retry.
    assert(isMysql || orders.some(({ calls }) => calls > 1));
  });

  test("callbacks keep their own transaction, and get no other from a socket or a pool", async (test) => {
    const [pool, n, isOpen] = [smallPool(test), nextNumber(), gate()];
    const chained = (db, number) =>
      new Promise((resolve, reject) => {
        db.query("select 1", () => pool.query(insert(number), (error) => (error ? reject(error) : resolve())));
      });
    const waiting = isOpen.then(() => chained(pool, n + 1));
    const work = (t) => t.at("orders", (db) => (isOpen.open(), chained(db, n)));
    await assert.rejects(on(pool).transact(work), mistake(/past that block's handle/));
    await waiting;
    await assertRows(n, [n + 1], []);
  });

  test("a task that is left over commits only if its transaction has", async () => {
    for (const commits of [true, false]) {
      const [{ work, n }, hasEnded] = [stack.order(), gate()];
      let task;
      const leave = () => ((task = hasEnded.then(() => triumvir.transact(work))), commits || raise());
      await triumvir.transact(leave).catch(ignore);
      hasEnded.open();
      await (commits ? task : assert.rejects(task, mistake(/another transaction/)));
      await assertRows(n, commits ? [n] : []);
    }
  });

  test("a block that is cancelled while it waits for the pool loses no connection", async (test) => {
    const [pool, controller] = [smallPool(test), new AbortController()];
    const promised = pool.promise?.() ?? pool;
    await stack.order().commits();
    const taken = await checkOut(promised);
    const work = (t) => (setImmediate(() => controller.abort()), t.at("orders", ignore));
    await assert.rejects(on(pool).transact(work, { signal: controller.signal }), { name: "AbortError" });
    taken.release();
    await promised.query("select 1");
  });

  test("a cancellation at any time tells the truth", async () => {
    for (let millis = 0, isCommitted = false; !isCommitted; millis += 1 + (millis >> 2)) {
      const [n, signal] = [nextNumber(), AbortSignal.timeout(millis)];
      const work = (t) => Promise.all([stack.write(t, "orders", n), stack.write(t, "stock", n)]);
      isCommitted = await triumvir.transact(work, { signal }).then(Boolean, async (error) => {
        if (error instanceof Unknown) return (await triumvir.abort(error.id)) === "committed";
        assert.equal(error, signal.reason);
      });
      await assertRows(n, isCommitted ? [n] : []);
    }
  });

  test("a savepoint does not keep a part that its block has added", async () => {
    const order = stack.order((_db, _n, t) => (t.add("keys", { operations: [] }), raise()), { savepoint: true });
    await order.fails(mistake(/cannot take back/), (t) => order.work(t).catch(ignore));
  });

  test("wrong arguments of `at`", async () => {
    const wrong = { ...databases, keys: source, promised: Promise.resolve(source) };
    const own = client({ databases: { ...wrong, stock: isMysql ? new pg.Pool() : mysql.createPool({}) } });
    for (const [error, ...args] of [
      [/takes no pool.*`databases`/, "orders", source, ignore],
      [/no promise/, "promised", ignore],
      [/no function/, "orders", source],
      [/the options are/, "orders", ignore, { onse: ["a", 1] }],
      [/use `add`/, "keys", ignore],
      [/of the kind/, "stock", ignore],
    ]) {
      await assert.rejects(
        own.transact((t) => t.at(...args)),
        error,
      );
    }
    const onHandle = (transaction, stock) =>
      client({ databases: { stock } }).transact((t) => t.at("stock", ignore), { transaction });
    const twice = (t) => t.at("orders", (db) => onHandle(t, db));
    await assert.rejects(triumvir.transact(twice), mistake(/same connection/));
  });

  test("a query with events", async () => {
    const start = (db, text) =>
      isMysql ? db.connection.query(text) : db.query(new pg.Query(text)).on("error", ignore);
    await stack.order((db) => once(start(db, "select 1"), "end")).commits();
    await stack.order((db, n) => void start(db, insert(n))).fails(mistake(/has failed/));
  });

  if (isMysql) {
    test("execute works, and what could leave the transaction is refused", async () => {
      await stack.order((db) => db.execute("select ?", [1])).commits();
      await stack.order((db) => db.prepare("select 1")).fails(mistake(/use `execute`/));
      for (const method of ["reset", "changeUser"]) await stack.order((db) => db[method]({})).fails(mistake(/reset/));
      for (const method of ["commit", "rollback"]) {
        await stack.order((db) => db[method]()).fails(mistake(new RegExp(`orders: ${method}`, "i")));
      }
    });

    test("only MariaDB needs a new connection after a block", async (test) => {
      const connection = mysql.createConnection(settings("orders"));
      test.after(() => connection.destroy());
      const use = () => on(connection).transact((t) => t.at("orders", ignore));
      await use();
      await (isMariadb ? assert.rejects(use(), mistake(/use a pool/)) : use());
    });
    return;
  }

  test("a failing query that nobody awaits is no unhandled rejection", async () => {
    await stack.order((db, n) => void db.query(insert(n))).fails(mistake(/`await` is missing/));
  });

  test("a statement timeout and a missing parameter are not retried", async () => {
    for (const [code, ...args] of [
      ["57014", "set local statement_timeout = 1; select pg_sleep(100)"],
      ["08P01", "select $1::int, $2::int", [1]],
    ]) {
      let calls = 0;
      await stack.order((db) => (calls++, db.query(...args))).fails({ code });
      assert.equal(calls, 1);
    }
  });

  test("the end of a transaction is found among other statements, but not in text", async () => {
    for (const text of [
      "ABORT",
      "select '\\'; End",
      "/* /* */ ' */ rollback and chain",
      "select 1 as a$$; -- '\nabort",
    ]) {
      await stack.order((db, n) => db.query(`${text}; ${insert(n + 1)}; commit`)).fails(mistake(/ROLLBACK|COMMIT/));
    }
    const harmless = `select '; commit', E'\\'; end', $a$ $$; abort $a$, case when true then 1 end as "; end" -- ; end`;
    await stack.order((db) => db.query(`${harmless}\n; do $$ begin null; end $$`)).commits();
  });

  test("work that may have committed by itself is never retried", async () => {
    let calls = 0;
    const order = stack.order((db) => (calls++, pg.Client.prototype.query.call(db, "rollback")));
    await order.fails(mistake(/ROLLBACK/), order.work, client({ databases, retryOn: () => calls < 2 }));
    assert.equal(calls, 1);
  });

  test("past the handle, the server refuses COMMIT and what follows a ROLLBACK", async (test) => {
    const [connection, order] = [new pg.Client(settings("orders")), stack.order()];
    const raw = connection.query.bind(connection);
    await order.fails(mistake(/not connected/), (t) => t.at("orders", ignore), on(connection));
    await connection.connect();
    test.after(() => connection.end());
    for (const end of ["commit", "rollback"]) {
      const work = async () => {
        for (const text of [insert(order.n), end, insert(order.n + 1)]) await raw(text).catch(ignore);
      };
      await order.fails(mistake(/ROLLBACK/), (t) => t.at("orders", work), on(connection));
    }
  });
});
