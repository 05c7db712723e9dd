// The cases of docs/use/contract.md, by their numbers. 5 cannot occur: a block gets one connection.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Conflict, Malformed, Unavailable, Unknown } from "triumvir";
import {
  assertRows,
  auditors,
  behindGateway as anyBehindGateway,
  client,
  gate,
  ignore,
  insert,
  isMysql,
  mistake,
  nextNumber,
  OutOfStock,
  query,
  raise,
  saying,
  triumvir,
  warnings,
} from "./shop.mjs";
import { withEach } from "./stacks.mjs";

const DOWN = [503, { code: "TV0057", title: "down", retry: "same-request", applied: "not-applied" }];

withEach("the contract", (stack) => {
  const { run, client: triumvir, databases } = stack;
  /** For the cases that no library has a share in. */
  const withPlainPool = stack.isPlain ? test : ignore;
  const behindGateway = (test, change, options) => anyBehindGateway(test, change, { databases, ...options });
  const swallowed = (db, text) => run(db, text).then(ignore, ignore);

  test("1: a commit in the block, also if its error is swallowed", async () => {
    for (const send of [run, swallowed]) await stack.order((db) => send(db, "commit")).fails(mistake(/orders: COMMIT/));
  });

  test("1: a transaction of its own in the block is a savepoint", async () => {
    const own = (db, n, then) => stack.transaction(db, async (inner) => run(inner, insert(n + 1)).then(then));
    await stack.order((db, n) => own(db, n).then(() => raise())).fails(OutOfStock);
    const { work, n } = stack.order(async (db, n) => {
      await assert.rejects(
        own(db, n, () => raise()),
        OutOfStock,
      );
      await own(db, n);
    });
    await triumvir.transact(work);
    await assertRows(n, [n, n + 1], [n]);
    await stack.order((db) => run(db, "begin")).fails(mistake(/orders: a BEGIN/));
  });

  test("2: a rollback in the block", async () => {
    const goOn = async (db, n) => {
      for (const text of ["rollback", insert(n + 1), "commit"]) await swallowed(db, text);
    };
    await stack.order(goOn).fails(mistake(/orders: ROLLBACK/));
    await stack.order((db) => run(db, "rollback").then(() => raise())).fails(OutOfStock);
  });

  test("3: the query of another request does not get into the block", async () => {
    const [other, isOpen] = [nextNumber(), gate()];
    const request = isOpen.then(() => stack.direct("orders", insert(other)));
    const order = stack.order(() => (isOpen.open(), request.catch(ignore).then(() => raise())));
    await order.fails(OutOfStock);
    if (stack.isSingle) await assert.rejects(request, mistake(/same connection/));
    else await request;
    await assertRows(other, stack.isSingle ? [] : [other], []);
  });

  test("3: a query past the handle is refused", async () => {
    const past = async (_, n) => stack.direct("orders", insert(n + 1));
    await stack.order((db, n) => past(db, n).catch(ignore)).fails(mistake(/past that block's handle/));
  });

  test("3: a query outside the block of its database is refused", async () => {
    const order = stack.order();
    const stray = async () => stack.direct("orders", insert(order.n + 1));
    await order.fails(mistake(/outside the block/), (t) => stray().then(() => order.work(t)));
    await order.fails(mistake(/outside the block/), (t) => order.work(t).then(stray).catch(ignore));
  });

  test("4 and 6: a connection in autocommit mode goes back as it came", async () => {
    const timeout = isMysql ? "select @@innodb_lock_wait_timeout" : "show lock_timeout";
    const succeed = async () =>
      assert.match(await stack.order((db) => stack.value(run(db, timeout))).commits(), /^5s?$/);
    for (const use of [succeed, () => stack.order(() => raise()).fails(OutOfStock)]) {
      await use();
      const n = nextNumber();
      assert.equal(await stack.value(stack.direct("orders", timeout)), isMysql ? "50" : "0");
      await stack.direct("orders", insert(n));
      await assertRows(n, [n], []);
    }
  });

  test("7: the isolation level", async () => {
    const row = nextNumber();
    await query("orders", insert(row));
    const check = async (db) => {
      if (!isMysql) return assert.equal(await stack.value(run(db, "show transaction_isolation")), "serializable");
      // At this level, a plain read locks the row.
      await run(db, `select n from t where n = ${row}`);
      await assert.rejects(query("orders", `select n from t where n = ${row} for update nowait`), /lock/i);
    };
    await stack.order(check, { isolation: "serializable" }).commits();
  });

  withPlainPool("8: a nested call joins, also through another client", async () => {
    const order = stack.order();
    await order.commits(async (t) => {
      await client({ databases }).transact(order.work, { transaction: t });
      if (order.calls === 1) throw new Conflict("the first attempt fails");
    });
  });

  withPlainPool("8: an independent call commits", async () => {
    const { work, n } = stack.order();
    const outer = () => triumvir.independent(() => triumvir.transact(work)).then(() => raise());
    await assert.rejects(triumvir.transact(outer), OutOfStock);
    await assertRows(n, [n]);
  });

  test("9: the error of a block or an inner call is caught", async () => {
    const order = stack.order();
    const failing = (db) => run(db, insert(order.n + 1)).then(() => raise());
    const block = (t, savepoint) => stack.at(t, "orders", failing, { savepoint }).catch(ignore);
    await order.fails(mistake(/block at orders has failed/), (t) =>
      block(t).then(() => stack.write(t, "stock", order.n)),
    );
    await order.fails(mistake(/nested/), (t) =>
      triumvir.transact(() => raise(), { transaction: t }).catch(() => order.work(t)),
    );
    await order.commits((t) => block(t, true).then(() => order.work(t)));
  });

  test("9: the error of a statement is caught", async () => {
    const order = stack.order((db, n) => swallowed(db, insert(n)));
    await order.fails(mistake(/statement in this block has failed/));
    const withSavepoint = async (db, n) => {
      for (const text of ["savepoint s", insert(n + 1), insert(n), "rollback to savepoint s"])
        await swallowed(db, text);
    };
    await stack.order(withSavepoint).commits();
  });

  withPlainPool("10: functions whose work would run later", async () => {
    async function* generator() {}
    await stack.order().fails(/TypeError: a generator/, generator);
    await stack.order(generator).fails(/TypeError: a generator/);
    await stack.order((db) => [swallowed(db, "select 1")]).fails(/TypeError: .*Promise.all/);
  });

  test("11: a transaction and a connection are used after their end", async () => {
    const hasEnded = gate();
    let ended, late;
    const order = stack.order((db, n, t) => {
      [ended, late] = [t, hasEnded.then(() => run(db, insert(n + 1)))];
      raise();
    });
    await order.fails(OutOfStock);
    hasEnded.open();
    await assert.rejects(late, saying(/after its block|outside the block|already released|no longer use/));
    await assert.rejects(order.work(ended), mistake(/has ended/));
    assert.throws(() => ended.add("keys", { operations: [] }), mistake(/has ended/));
    await assertRows(order.n, []);
  });

  test("11: a forgotten await", async () => {
    const order = stack.order();
    await order.fails(mistake(/ends before the block at orders/), async (t) => {
      await stack.write(t, "stock", order.n);
      stack.at(t, "orders", ignore);
    });
    const helper = async (db) => {
      for (;;) await run(db, "select 1");
    };
    await stack.order((db) => void helper(db).catch(ignore)).fails(mistake(/`await` (is|may be) missing/));
  });

  test("11: one block of Promise.all fails while the other one runs", async () => {
    const [order, hasWritten] = [stack.order(), gate()];
    const hang = (db) => run(db, insert(order.n)).then(hasWritten.open).then(gate);
    const fail = () => hasWritten.then(() => raise());
    await order.fails(OutOfStock, (t) => Promise.all([stack.at(t, "orders", hang), stack.at(t, "stock", fail)]));
    await order.commits();
  });

  test("12: the work is cancelled during a statement", async () => {
    const controller = new AbortController();
    const order = stack.order(async (db) => {
      setImmediate(() => controller.abort(new OutOfStock()));
      for (;;) await run(db, "select 1");
    });
    await order.fails(OutOfStock, order.work, triumvir, { signal: controller.signal });
  });

  for (const hasArrived of stack.isPlain ? [false, true] : [false]) {
    test(`12: the commit is cancelled ${hasArrived ? "after" : "before"} it arrives`, async (test) => {
      const [order, controller] = [stack.order(), new AbortController()];
      const { signal } = controller;
      const interrupted = await behindGateway(test, async (call, forward) => {
        if (call !== "commit" || signal.aborted) return forward();
        const answer = hasArrived && (await forward());
        if (answer[0] === 409) return answer;
        controller.abort("too slow");
        return gate();
      });
      const told = await interrupted.transact(order.work, { signal }).catch((error) => error);
      // A machine that is very slow has no time to find the outcome.
      if (told instanceof Unknown) assert.equal(told.id, order.id);
      else assert.equal(told, hasArrived ? undefined : "too slow");
      assert(warnings.some((line) => line.includes(`outcome of transaction ${order.id}`)));
      await assertRows(order.n, hasArrived ? [order.n] : []);
    });
  }

  withPlainPool("13: ids and names are checked", async () => {
    for (const text of ["x'; insert into t values (-1); --", "", undefined, randomUUID(), "../holds"]) {
      assert.throws(() => triumvir.join(text), Malformed);
      await assert.rejects(triumvir.abort(text), Malformed);
    }
    await stack.order().fails(Malformed, (t) => t.at("a'b", ignore));
    await stack.order(ignore, { isolation: "serializable; commit" }).fails(TypeError);
  });

  test("13: a service joins, and a request that arrives twice leaves the first one alone", async () => {
    const order = stack.order();
    const service = (id, n) => triumvir.independent(() => stack.write(triumvir.join(id.toUpperCase()), "stock", n));
    await order.commits(async (t) => {
      t.add("stock", { prepared: true });
      await service(t.id, order.n);
      await assert.rejects(service(t.id, order.n + 1), saying(/XAER_DUPID|already in use/));
      await stack.write(t, "orders", order.n);
    });
  });

  withPlainPool("14: a gateway loses the answer", async (test) => {
    const statuses = [200, 408, 504];
    const losing = await behindGateway(test, async (call, forward) => {
      const answer = await forward();
      return call === "commit" && statuses.length ? [statuses.pop(), { message: "timeout" }] : answer;
    });
    await stack.order().commits(undefined, losing);
    assert.deepEqual(statuses, []);
  });

  test("15: concurrent requests share a client", async () => {
    if (stack.isSingle) {
      const other = () => triumvir.transact((t) => stack.at(t, "orders", ignore));
      return stack.order(() => assert.rejects(triumvir.independent(other), mistake(/same connection/))).commits();
    }
    // More than a pool has connections.
    const orders = Array.from({ length: 12 }, (_, i) => stack.order(() => i % 2 && raise()));
    await Promise.all(orders.map((order, i) => (i % 2 ? order.fails(OutOfStock) : order.commits())));
  });

  test("16: a missing column and NOWAIT are not retried", async () => {
    let calls = 0;
    await stack.order((db) => (calls++, run(db, "select no_column from t"))).fails(/no_column/);
    assert.equal(calls, 1);
    const row = nextNumber();
    const lock = `select n from t where n = ${row} for update nowait`;
    const holder = await (auditors.orders.connect?.() ?? auditors.orders.getConnection());
    for (const text of [insert(row), "begin", lock]) await holder.query(text);
    const order = stack.order((db) => (order.calls === 1 ? run(db, lock) : holder.query("rollback")));
    await order.fails(saying(/lock/i)).finally(() => holder.query("rollback").then(() => holder.release()));
    assert.equal(order.calls, 1);
  });

  withPlainPool("17: a participant is down", async (test) => {
    const order = stack.order();
    const isDown = (call, forward) => (call === "commit" ? DOWN : forward());
    await order.fails(Unavailable, order.work, await behindGateway(test, isDown, { patience: 0 }));
    const refused = ["commit", "transactions"];
    let first;
    const patient = await behindGateway(test, async (call, forward, { url }) => {
      // With carried votes, the first attempt has a second request, which hands over.
      if (url === first) return DOWN;
      if (call !== refused[0]) return forward();
      first ??= url;
      // While it waits, nothing is prepared.
      if (refused.shift() === "transactions") await assertRows(order.n, []);
      return DOWN;
    });
    await order.commits(order.work, patient);
    assert.deepEqual(refused, []);
  });

  // MariaDB and MySQL defer no constraints.
  if (!isMysql) {
    test("18: a deferred constraint gives the driver's error", async () => {
      await stack
        .order((db) => run(db, "insert into late values (1), (1)"))
        .fails(stack.isPlain || stack.isSingle ? { code: "23505", table: "late" } : saying(/late_n_key/));
    });
  }
});

test("the contract, 19: values arrive exactly", async () => {
  const bytes = Buffer.from([0, 255, 39, 63]);
  const params = [12345678901234567891n, new Date("2026-01-02T03:04:05.006Z"), bytes];
  const [columns, places] = isMysql
    ? ["b datetime(3), c blob", "?, ?, /* ? */ ?"]
    : ["b timestamp, c bytea", "$1, $2, $3"];
  await query("orders", `create table exact (d text, a decimal(30), ${columns})`);
  const { results } = await triumvir.transact((t) => {
    t.add("orders", { sql: [{ text: `insert into exact values ('?', ${places})`, params }] });
    t.add("keys", { operations: [{ put: { key: "exact", value: bytes } }] });
    t.add("keys", { operations: [{ get: { key: "exact" } }] });
    return t;
  });
  assert.deepEqual(await query("orders", "select a, concat(b) as b, c, d from exact"), [
    { a: "12345678901234567891", b: "2026-01-02 03:04:05.006", c: bytes, d: "?" },
  ]);
  assert.match(JSON.stringify(results.keys), /00ff273f/);
});

test("the contract, 19: other values are refused", async () => {
  const circle = {};
  circle.self = circle;
  const objects = [new Date(NaN), new Map(), Promise.resolve(), { a: Buffer.from("a") }, [undefined], circle];
  for (const data of [NaN, Infinity, Symbol(), ignore, "\ud800", ...objects]) {
    const add = (t) => assert.throws(() => t.add("events", { publish: [{ to: "a", data }] }), /TypeError: .*exactly/);
    await assert.rejects(triumvir.transact(add), mistake(/add\('events'\) has failed/));
  }
});
