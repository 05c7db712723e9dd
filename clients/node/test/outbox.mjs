import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import mysql from "mysql2/promise";
import { Malformed, outbox, Refused } from "triumvir";
import { THREE, writeThree } from "./outbox-rows.mjs";
import * as shop from "./shop.mjs";
import { plain, registered, withEach, withRegistered } from "./stacks.mjs";

const { auditors, client, ending, ignore, isMysql, nextNumber, OutOfStock, query, raise, until, working } = shop;

const COLUMNS = isMysql
  ? "(id bigint auto_increment primary key, at varchar(200) not null, part longtext not null) charset utf8mb4"
  : "(id bigint generated always as identity, at text not null, part text not null)";
await query("orders", "drop table if exists triumvir_outbox");
await query("orders", `create table triumvir_outbox ${COLUMNS}`);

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
      [() => outbox(Promise.resolve()).start("order", 1), TypeError, /no promise/],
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
});

const NOT_BEFORE = new Date(2_000_000_000_001);

async function addTimes(test) {
  const type = isMysql ? "timestamp(6) null" : "timestamptz";
  await query("orders", `alter table triumvir_outbox add column not_before ${type}`);
  test.after(() => query("orders", "alter table triumvir_outbox drop column not_before"));
}

/** `run` gives its function what `outbox` takes. */
async function storesTheTime(run) {
  await run(async (db) => {
    const later = outbox(db, { notBefore: NOT_BEFORE });
    await later.publish("events", { to: "a", data: "? $1 :time" });
    await later.start("order", 1);
    await later.signal("order", 1, "paid");
  });
  await until(async () => (await query("orders", "select 1 from triumvir_outbox")).length === 3);
  const seconds = isMysql ? "unix_timestamp(not_before)" : "extract(epoch from not_before)";
  const rows = await query("orders", `select ${seconds} as seconds from triumvir_outbox`);
  assert.deepEqual(rows.map(({ seconds }) => Number(seconds)), Array(3).fill(2_000_000_000.001));
  assert.match((await takeRows())[0][1], /"\? \$1 :time"/);
}

async function loadAutumn() {
  const root = await mysql.createConnection({ ...shop.settings("mysql", "root"), multipleStatements: true });
  await root.query(readFileSync(new URL("../../autumn.sql", import.meta.url), "utf8")).finally(() => root.end());
}

withEach("a row with a time", (stack) => {
  test("is not early in the hour that occurs twice", { skip: !isMysql }, async (test) => {
    await Promise.all([addTimes(test), loadAutumn()]);
    const write = async (db) => {
      await stack.run(db, "set @zone = @@time_zone, time_zone = 'Autumn'");
      await outbox(db, { notBefore: new Date(1_900_000_600_000) }).start("order", 1);
      await stack.run(db, "set time_zone = @zone");
    };
    await stack.client.transact((t) => stack.at(t, "orders", write));
    const stored = () => query("orders", "select unix_timestamp(not_before) as seconds from triumvir_outbox");
    await until(async () => (await stored()).length);
    const [{ seconds }] = await stored();
    await takeRows();
    // MariaDB 11.8 is exact. Older versions and MySQL are an hour late.
    const [{ exact }] = await query("orders", "select 0 /*M!110800 + 1 */ as exact");
    assert.equal(Number(seconds), Number(exact) ? 1_900_000_600 : 1_900_004_200);
  });

  test("keeps it in a block", async (test) => {
    await addTimes(test);
    await storesTheTime((work) => stack.client.transact((t) => stack.at(t, "orders", work)));
  });
});

withRegistered("a row with a time", (stack, name) => {
  test("keeps it in an ordinary transaction, and without one", async (test) => {
    await addTimes(test);
    await storesTheTime((work) => ordinary(name, work));
    if (name !== "Sequelize") await storesTheTime((work) => work(stack.databases.orders));
    if (!isMysql) return;
    const tooLate = (db) => outbox(db, { notBefore: new Date(2 ** 31 * 1000) }).start("order", 1);
    await assert.rejects(ordinary(name, tooLate), /at most 2038/);
  });
});

if (isMysql) {
  for (const name of ["Prisma", "TypeORM", "Drizzle", "Knex", "Kysely"]) {
    test(`a row that is written to ${name} itself commits or is refused, also without autocommit`, async (test) => {
      const { open, close, run, transaction } = registered[name].library;
      const db = await open("orders");
      test.after(() => close(db));
      await writeThree(db);
      assert.deepEqual(await takeRows(), THREE);
      // Each library's pool has ten connections. These hold them all at once.
      const all = shop.gate();
      let held = 0;
      const hold = (tx) => run(tx, "set autocommit = 0").then(() => (++held === 10 ? all.open() : all));
      const patient = { maxWait: 90_000, timeout: 90_000 };
      await Promise.all(Array.from({ length: 10 }, () => db.$transaction?.(hold, patient) ?? transaction(db, hold)));
      if (name === "Kysely") await assert.rejects(writeThree(db), /autocommit is off/);
      else await writeThree(db);
      assert.deepEqual(await takeRows(), name === "Kysely" ? [] : THREE);
      await client({ databases: { orders: db } }).transact((t) => t.at("orders", writeThree));
      assert.deepEqual(await takeRows(), THREE);
    });
  }

  test("a row that is written to a pool without autocommit commits alone", async (test) => {
    const pool = shop.newPool("orders", undefined, 1);
    test.after(() => pool.end());
    await pool.query("set autocommit = 0");
    await takeRows();
    await writeThree(pool);
    await pool.query("rollback");
    assert.deepEqual(await takeRows(), THREE);
  });
}
