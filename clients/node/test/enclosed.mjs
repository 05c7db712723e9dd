// A test of an application rolls back its own outer transaction.

import assert from "node:assert/strict";
import { test } from "node:test";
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

test("a pool that is passed to a block cannot commit past a test's transaction", async (test) => {
  const { server, client, orders, outer } = await begun(test, { alias: url("orders") });
  const [n, other, refusal] = [nextNumber(), shop.client(), /orders is inside a test's transaction/];
  const write = (t, name = "orders", database = orders) => t.at(name, database, (db) => db.query(insert(n)));
  server.attach(other);
  for (const work of [write, (t) => write(t, "alias"), (t) => write(t, "orders", outer), (t) => write(t).catch(ignore)]) {
    for (const one of [client, other]) await assert.rejects(one.transact(work), mistake(refusal));
  }
  await assert.rejects(write(client.join(await client.transact((t) => t.id))), mistake(refusal));
  const saga = client.saga("passed").step("write", (step) => write(step));
  server.work(saga);
  assert.match((await shop.described(await saga.start(1), ({ error }) => error)).error, refusal);
  await server.stop();
  await outer.query("rollback");
  await assertRows(n, []);
  await client.transact(write);
  await assertRows(n, [n], []);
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
