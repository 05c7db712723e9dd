import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { context, propagation, ROOT_CONTEXT } from "@opentelemetry/api";
import { Conflict, Malformed, outbox, Refused } from "triumvir";
import { Fake } from "triumvir/testing";
import * as shop from "./shop.mjs";
import { plain, registered, withEach, withRegistered } from "./stacks.mjs";

const { auditors, client, ending, ignore, isMysql, nextNumber, OutOfStock, query, raise, until, working } = shop;
const HOSTILE = "'); drop table t; -- \\' \" ? ?? $1 $$ :x @y %s <é> 😀 \0";
const TEXT = JSON.stringify(HOSTILE);
const INPUT = ["18446744073709551616", HOSTILE];
const THREE = [
  ["events", `{"publish":[{"to":"orders","key":"4'2","data":${TEXT}},{"to":"raw","base64":"AP8="}]}`],
  ["saga.order", `{"start":{"key":"a/'b","input":${JSON.stringify(INPUT)}}}`],
  ["saga.order", `{"signal":{"key":"a/'b","name":"paid","value":null}}`],
];
const RELAYED = THREE.map(([at, part]) => ({ at, ...JSON.parse(part) }));

const COLUMNS = isMysql
  ? "(id bigint auto_increment primary key, at varchar(200) not null, part longtext not null) charset utf8mb4"
  : "(id bigint generated always as identity, at text not null, part text not null)";
await query("orders", "drop table if exists triumvir_outbox");
await query("orders", `create table triumvir_outbox ${COLUMNS}`);

async function writeThree(db) {
  const own = outbox(db);
  await own.publish("events", { to: "orders", key: "4'2", data: HOSTILE }, { to: "raw", data: Buffer.from([0, 255]) });
  await own.start("order", "a/'b", [2n ** 64n, HOSTILE]);
  await own.signal("order", "a/'b", "paid");
}

/** Empties the outbox. */
async function takeRows() {
  await until(async () => !(await query("orders", isMysql ? "xa recover" : "select from pg_prepared_xacts")).length);
  const rows = await query("orders", "select at, part from triumvir_outbox order by id");
  await query("orders", "delete from triumvir_outbox");
  return rows.map(({ at, part }) => [at, part]);
}

async function followsItsTransaction(run) {
  await assert.rejects(
    run((db) => writeThree(db).then(() => raise())),
    OutOfStock,
  );
  assert.deepEqual(await takeRows(), []);
  await run(writeThree);
  assert.deepEqual(await takeRows(), THREE);
}

function fakeFor(test) {
  const fake = Fake.start();
  test.after(() => fake.stop());
  return fake;
}

/** A transaction of the library alone. */
async function ordinary(name, work) {
  const { library, databases } = registered[name];
  const db = databases.orders;
  if (name === "Sequelize") return db.transaction(work);
  if (library !== plain.library) return library.transaction(db, work);
  const connection = await (isMysql ? db.getConnection() : db.connect());
  return library.transaction(connection, work).finally(() => connection.release());
}

withEach("the outbox", (stack) => {
  test("follows the transaction of its block", () =>
    followsItsTransaction((work) => stack.client.transact((t) => stack.at(t, "orders", work))));
});

withRegistered("the outbox", (stack, name) => {
  test("follows an ordinary transaction", () => followsItsTransaction((work) => ordinary(name, work)));

  test("follows a transaction inside a block", () =>
    followsItsTransaction(async (work) => {
      const inner = (db) => stack.transaction(db, work).then(ignore, (error) => error);
      const error = await stack.client.transact((t) => t.at("orders", inner));
      if (error) throw error;
    }));

  test("follows a local step", async (test) => {
    const own = await stack.library.open("orders", "app");
    const write = (step, db) => writeThree(db).then(() => step.sagaKey === "done" || raise(new Refused("no")));
    const saga = client({ databases: { own } }).saga(`outbox-${nextNumber()}`);
    const stop = working(test, saga.local("write", "own", write, { timeout: 300_000 }), { concurrency: 1 });
    test.after(() => void stop().then(() => stack.library.close(own)));
    for (const end of ["undone", "done"]) assert.equal(await ending(saga.start(end)), end);
    assert.deepEqual(await takeRows(), THREE);
  });

  test("is relayed by the fake", async (test) => {
    const [fake, own] = [fakeFor(test), await stack.library.open("orders", "app")];
    test.after(() => stack.library.close(own));
    await ordinary(name, writeThree);
    assert.deepEqual(fake.relayed, []);
    await fake.relay(own);
    assert.deepEqual([fake.relayed, [...fake.started], await takeRows()], [RELAYED, [["order/a/'b", INPUT]], []]);
  });
});

describe("the outbox", () => {
  const own = outbox(auditors.orders);

  test("takes a query runner of TypeORM", () =>
    followsItsTransaction((work) => ordinary("TypeORM", (manager) => work(manager.queryRunner))));

  test("refuses what is never delivered", async () => {
    const one = { to: "a", data: 1 };
    const room = 2 ** 21 - `{"publish":[{"to":"a","data":""}]}`.length;
    const publish = (fields) => own.publish("events", { ...one, ...fields });
    for (const [write, kind, pattern] of [
      [() => own.publish("Events", one), Malformed, /hyphens/],
      [() => own.publish("saga.order", one), Malformed, /hyphens/],
      [() => own.publish("events"), Malformed, /not 0/],
      [() => own.publish("events", ...Array(1001).fill(one)), Malformed, /not 1001/],
      [() => own.publish("events", [one]), TypeError, /not an array/],
      [() => own.publish("events", null), Malformed, /objects with to/],
      [() => publish({ to: "" }), Malformed, /`to`/],
      [() => publish({ topic: "a" }), Malformed, /objects with to/],
      [() => publish({ data: undefined }), Malformed, /one of `data`/],
      [() => publish({ key: 42 }), Malformed, /`key`/],
      [() => publish({ headers: "a" }), Malformed, /`headers`/],
      [() => publish({ data: NaN }), TypeError, /cannot hold NaN/],
      [() => publish({ data: "\ud800" }), TypeError, /cannot hold/],
      [() => publish({ data: "é".repeat(room / 2) + "a" }), Malformed, /2097153 bytes/],
      [() => own.start("a b", 1), Malformed, /kind has/],
      [() => own.start("order", ".."), Malformed, /key has/],
      [() => own.start("order", 1.5), TypeError, /text or an integer/],
      [() => own.start("order", 1, new Map()), TypeError, /cannot hold/],
      [() => own.start("order", 1, "a".repeat(16_383)), Malformed, /16385 bytes/],
      [() => own.signal("order", 1, '","key":"2'), Malformed, /name has/],
      [() => own.signal("order", 1, "paid", "a".repeat(16_383)), Malformed, /16385 bytes/],
      [() => outbox().start("order", 1), TypeError, /needs a connection/],
      [() => outbox({ query: ignore }).start("order", 1), TypeError, /needs a connection/],
      [() => outbox(registered.Sequelize.databases.orders).start("order", 1), TypeError, /Sequelize's transaction/],
    ]) {
      await assert.rejects(write(), (error) => error instanceof kind && pattern.test(error.message));
    }
    assert.deepEqual(await takeRows(), []);
    await publish({ data: "a".repeat(room) });
    await own.publish("events", ...Array(1000).fill(one));
    assert.equal((await takeRows())[0][1].length, 2 ** 21);
  });

  test("of a guarded database is refused inside a transaction, where it would commit alone", async () => {
    for (const [name, { client, databases }] of Object.entries(registered)) {
      if (name === "Sequelize") continue;
      await assert.rejects(
        client.transact(() => writeThree(databases.orders)),
        shop.saying(/would commit by itself/),
      );
    }
    assert.deepEqual(await takeRows(), []);
  });

  test("gives messages the trace context", async (test) => {
    const fake = fakeFor(test);
    const given = Object.entries({ traceparent: "00-a-b-01", tracestate: "a\nb", baggage: "secret" });
    context.setGlobalContextManager({ active: () => ROOT_CONTEXT, disable: ignore });
    propagation.setGlobalPropagator({ inject: (_, to, { set }) => given.forEach((pair) => set(to, ...pair)) });
    test.after(() => [context, propagation].forEach((one) => one.disable()));
    const headers = [undefined, { kind: "book" }, { Traceparent: "own" }];
    await outbox({}).publish("events", ...headers.map((headers) => ({ to: "a", data: 1, headers })));
    assert.deepEqual(
      fake.relayed[0].publish.map(({ headers }) => headers),
      [{ traceparent: "00-a-b-01" }, { traceparent: "00-a-b-01", kind: "book" }, { Traceparent: "own" }],
    );
  });

  test("of a mock starts and signals a fake saga when its transaction commits", async (test) => {
    const [fake, own] = [fakeFor(test), client({ databases: { orders: {} } })];
    const order = own.saga("order").wait("paid");
    working(test, order);
    fake.fail("commit", new Conflict("a lock"));
    await own.transact((t) => t.at("orders", writeThree));
    assert.deepEqual([fake.relayed, await ending(order.handle("a/'b"))], [RELAYED, "done"]);
    await assert.rejects(outbox({}).signal("order", "other", "paid"), /no saga/);
    await assert.rejects(outbox(Promise.resolve()).start("order", 1), /no promise/);
  });

  test("keeps a row that the fake cannot deliver", async (test) => {
    await own.signal("order", "other", "paid");
    await assert.rejects(fakeFor(test).relay(auditors.orders), /no saga/);
    assert.equal((await takeRows()).length, 1);
  });
});
