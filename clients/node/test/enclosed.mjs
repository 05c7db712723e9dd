// A test of an application rolls back its own outer transaction.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import knex from "knex";
import { AlreadyDone, guarded, Refused } from "triumvir";
import { url } from "./server.mjs";
import * as shop from "./shop.mjs";

const { assertRows, ignore, insert, isMysql, mistake, newPool, nextNumber, OutOfStock, raise, rowsOf, serverFor } = shop;

async function begun(test, participants) {
  const [server, orders] = [await serverFor(test, participants), guarded(newPool("orders", "app"))];
  const [client, outer] = [shop.client({ databases: { orders } }), await (orders.getConnection?.() ?? orders.connect())];
  test.after(() => (outer.release(), orders.end()));
  await outer.query("begin");
  server.attach(client, { inside: { orders: outer } });
  const has = async (n) => rowsOf(await outer.query(`select n from t where n = ${n}`)).length > 0;
  return { server, client, orders, outer, has };
}

test("transactions inside a test's own are savepoints, and the engine gets the rest", async (test) => {
  const { server, client, orders, outer, has } = await begun(test, { keys: "kv" });
  const n = nextNumber();
  const write = (number, more, options) =>
    client.transact((t) => t.at("orders", (db) => db.query(insert(number)).then(() => more(t, db)), options));
  const put = (t) => (t.add("keys", { operations: [{ put: { key: "a", value: "1" } }] }), t.id);
  assert.equal(await client.abort(await write(n, put, { once: ["test", n], isolation: "serializable" })), "committed");
  await assert.rejects(write(n + 1, ignore, { once: ["test", n] }), AlreadyDone);
  await assert.rejects(write(n + 1, () => raise()), OutOfStock);
  await assert.rejects(write(n + 1, (t) => t.add("keys", { operations: [{ wrong: 1 }] })), Refused);
  await assert.rejects(write(n + 1, () => orders.query("select 1")), mistake(/by itself/));
  for (const sql of ["commit", insert(n), isMysql ? "truncate table t" : "insert into late values (1), (1)"]) {
    await assert.rejects(write(n + 1, (_, db) => db.query(sql)), /COMMIT|duplicate/i);
  }
  await assert.rejects(client.join(await client.transact((t) => t.id)).at("orders", ignore), mistake(/`join`/));
  assert.deepEqual([await has(n), await has(n + 1)], [true, false]);
  await outer.query("rollback");
  await assert.rejects(write(n, ignore), mistake(/has not sent BEGIN/));
  await assertRows(n, []);
  assert.throws(() => server.attach(client, { inside: { orders } }), /no pool/);
  await server.stop();
  await write(n, ignore);
  await assertRows(n, [n], []);
});

test("another name, another client and an isolation level work inside a test's transaction", async (test) => {
  const { server, orders, outer, has } = await begun(test, { alias: url("orders") });
  const [client, other] = [{ orders, alias: orders }, { orders: outer, alias: orders }].map((databases) => shop.client({ databases }));
  const numbers = [];
  const write = (t, n, name = "orders") => t.at(name, (db) => db.query(insert(n)).then(ignore));
  const isolated = (n) => (db) => db.query("set transaction isolation level serializable").then(() => db.query(insert(n)));
  for (const one of [client, other]) server.attach(one);
  for (const work of [
    write,
    (t, n) => write(t, n, "alias"),
    (t, n) => t.at("orders", isolated(n), isMysql ? { isolation: "serializable" } : {}),
  ]) {
    for (const one of [client, other]) {
      const n = nextNumber();
      numbers.push(n);
      await assert.rejects(one.transact((t) => work(t, n + 1).then(() => raise())), OutOfStock);
      await one.transact((t) => work(t, n));
      assert.deepEqual([await has(n), await has(n + 1)], [true, false]);
    }
  }
  const n = nextNumber();
  await assert.rejects(write(client.join(await client.transact((t) => t.id)), n), mistake(/`join`/));
  const saga = client.saga("enclosed").step("write", (step) => write(step, n));
  server.work(saga);
  assert.deepEqual([await shop.ending(saga.start(1)), await has(n)], ["done", true]);
  await server.stop();
  await outer.query("rollback");
  for (const one of [n, ...numbers]) await assertRows(one, []);
  await client.transact((t) => write(t, n));
  await assertRows(n, [n], []);
});

test("a step that runs at the test's rollback commits nothing", async (test) => {
  const { server, client, outer, has } = await begun(test);
  const [n, running, rolledBack] = [nextNumber(), shop.gate(), shop.gate()];
  const write = (_, db) => (running.open(), rolledBack.then(() => db.query(insert(n))).then(ignore));
  const saga = client.saga("late").local("write", "orders", write);
  server.work(saga);
  await saga.start(1).then(() => running);
  await outer.query("rollback").then(rolledBack.open);
  await server.stop();
  await assertRows(n, []);
  assert.equal(await has(n), false);
});

test("the workers of other clients stay inside a test's transaction, or are refused", async (test) => {
  const { server, orders, outer, has } = await begun(test);
  const sagaOf = (kind, options) =>
    shop.client({ databases: shop.auditors, ...options }).saga(kind).local("write", "orders", async (step, db) => void (await db.query(insert(step.input))));
  const [early, attached, foreign] = [sagaOf("early", { replicas: server.replicas }), sagaOf("attached"), sagaOf("foreign")];
  for (const saga of [early, foreign]) shop.working(test, saga);
  server.attach(shop.client({ databases: { orders } }), { inside: { orders: outer } });
  server.work(attached);
  const n = nextNumber();
  await Promise.all([early.start(1, n), attached.start(1, n + 1)]);
  await server.advance(0);
  assert.deepEqual([await has(n), await has(n + 1)], [true, true]);
  await outer.query("rollback");
  await assertRows(n, []);
  assert.throws(() => server.work(foreign), /worker for another cluster/);
});

test("`wait` follows the end of the savepoint, and `advance` that of the hooks", async (test) => {
  const { server, client, outer } = await begun(test);
  const [core, seen] = [isMysql ? outer.connection : outer, []];
  const send = core.query.bind(core);
  const slowly = (args) => setTimeout(200).then(() => (seen.push("release"), isMysql ? void send(...args) : send(...args)));
  core.query = (...args) => (/^RELEASE/.test(args[0].sql ?? args[0].text ?? args[0]) ? slowly(args) : send(...args));
  server.attach(client, { inside: { orders: outer } });
  const next = client.saga("next").call("note", () => setTimeout(50).then(() => seen.push("next")));
  const saga = client.saga("hooked").local("one", "orders", (step) => step.onCommit(() => setTimeout(200).then(() => next.start(1))));
  server.work(saga, next);
  await shop.ending(saga.start(1));
  assert.equal(seen[0], "release");
  await server.advance(0);
  assert.deepEqual(seen, ["release", "next"]);
});

test("the steps of concurrent sagas share a test's transaction", async (test) => {
  const { server, client, outer, has } = await begun(test);
  const undo = (step, db) => db.query(`delete from t where n = ${step.input}`);
  const reserve = (step, db) => db.query(insert(step.input)).then(() => step.sagaKey === "failing" && raise());
  const ship = (step) => step.at("orders", (db) => db.query(insert(step.input + 1)));
  const order = client.saga("order").local("reserve", "orders", reserve, { undo, attempts: 2 });
  server.work(order.step("ship", (step) => ship(step).then(() => step.sagaKey === "refused" && raise(new Refused("no")))));
  const runs = ["done", "refused", "failing"].map((key) => [key, nextNumber()]);
  const start = (transaction) => Promise.all(runs.map(([key, n]) => order.start(key, n, { transaction })));
  await client.transact((t) => t.at("orders", () => start(t)));
  await server.advance(60_000);
  for (const [key, n] of runs) {
    const found = [(await order.handle(key).describe()).state, await has(n), await has(n + 1)];
    assert.deepEqual(found, key === "done" ? ["done", true, true] : ["undone", false, false]);
  }
  await server.stop();
  await outer.query("rollback");
  for (const [, n] of runs) await assertRows(n, []);
});

test("Knex works inside a test's transaction", async (test) => {
  const [server, n] = [await serverFor(test), nextNumber()];
  const orders = guarded(knex({ client: isMysql ? "mysql2" : "pg", connection: shop.settings("orders") }));
  const [client, outer] = [shop.client({ databases: { orders } }), await orders.transaction()];
  test.after(() => outer.rollback().then(() => orders.destroy()));
  server.attach(client, { inside: { orders: await outer.client.acquireConnection() } });
  await client.transact((t) => t.at("orders", (db) => db.transaction((inner) => inner("t").insert({ n }))));
  assert.deepEqual(await outer("t").where({ n }), [{ n }]);
  await assertRows(n, []);
});
