// A retry meets the objects of an ORM that a failed attempt has saved.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { DataTypes } from "sequelize";
import { DataSource, EntitySchema } from "typeorm";
import { Conflict } from "triumvir";
import { client, ignore, isMysql, mistake, nextNumber, query, raise, until } from "./shop.mjs";
import { registered } from "./stacks.mjs";

const REFUSED = mistake(/counter: the retry saves an object .* inside the function/);

await query("orders", "drop table if exists counter");
await query("orders", "create table counter (id int primary key, n int)");

async function newRow() {
  const id = nextNumber();
  await query("orders", `insert into counter values (${id}, 0)`);
  return id;
}

async function stored(id) {
  await until(async () => !(await query("orders", isMysql ? "xa recover" : "select from pg_prepared_xacts")).length);
  return (await query("orders", `select n from counter where id = ${id}`))[0]?.n;
}

/** The first attempt fails after its block. */
function twice(triumvir, block) {
  let attempts = 0;
  return triumvir.transact(async (t) => {
    await t.at("orders", (handle) => block(handle, attempts++));
    if (attempts === 1) raise(new Conflict("a lock"));
  });
}

describe("Sequelize: an instance in a retry", () => {
  const { client: triumvir, databases } = registered.Sequelize;
  const attributes = { id: { type: DataTypes.INTEGER, primaryKey: true }, n: DataTypes.INTEGER };
  const Counter = databases.orders.define("counter", attributes, { tableName: "counter", timestamps: false });
  const add = (item, transaction) => ((item.n += 1), item.save({ transaction }));

  test("a write that would be lost or doubled is refused", async () => {
    const set = (item, transaction) => item.update({ n: 5 }, { transaction });
    const unhooked = (item, transaction) => ((item.n = 5), item.save({ transaction, hooks: false }));
    const swallowed = (item, transaction) => add(item, transaction).catch(ignore);
    const reloadedLate = (item, transaction) => set(item, transaction).then(() => item.reload({ transaction }));
    for (const change of [set, unhooked, swallowed, reloadedLate]) {
      const item = await Counter.findByPk(await newRow());
      await assert.rejects(
        twice(triumvir, (transaction) => change(item, transaction)),
        REFUSED,
      );
      assert.equal(await stored(item.id), 0);
    }
  });

  test("an insert that would be lost is refused, and leaves no marks", async () => {
    const item = Counter.build({ id: nextNumber(), n: 1 });
    await assert.rejects(
      twice(triumvir, (transaction) => item.save({ transaction })),
      REFUSED,
    );
    assert.deepEqual([await stored(item.id), item.changed()], [undefined, false]);
  });

  test("it may be loaded, reloaded or incremented inside", async () => {
    const changes = [
      async ({ id }, transaction) => add(await Counter.findByPk(id, { transaction }), transaction),
      async (item, transaction) => add(await item.reload({ transaction }), transaction),
      (item, transaction) => item.increment("n", { transaction }),
    ];
    for (const change of changes) {
      const item = await Counter.findByPk(await newRow());
      await twice(triumvir, (transaction) => change(item, transaction));
      assert.equal(await stored(item.id), 1);
    }
  });

  test("a save that has itself failed may be repeated, but only with the same values", async () => {
    const failingFirst = (item, change) =>
      twice(triumvir, async (transaction, attempt) => {
        if (!attempt) await registered.Sequelize.run(transaction, "select wrong").catch(ignore);
        change();
        await item.save({ transaction }).catch((error) => raise(attempt ? error : new Conflict("a lock")));
      });
    const item = await Counter.findByPk(await newRow());
    await failingFirst(item, () => (item.n = 5));
    await assert.rejects(
      failingFirst(item, () => (item.n += 1)),
      REFUSED,
    );
    assert.equal(await stored(item.id), 5);
  });
});

test("TypeORM: a retry may save an entity again, but only with the same values", async (test) => {
  const columns = { id: { type: "int", primary: true }, n: { type: "int" } };
  const entities = [new EntitySchema({ name: "counter", columns })];
  const orders = await new DataSource({ ...registered.TypeORM.databases.orders.options, entities }).initialize();
  test.after(() => orders.destroy());
  const [triumvir, id] = [client({ databases: { orders } }), await newRow()];
  const load = (manager) => manager.findOneBy("counter", { id });
  const save = (manager, item, n) => manager.getRepository("counter").save(Object.assign(item, { n }));
  const add = (manager, item) => save(manager, item, item.n + 1);
  const item = await load(orders.manager);
  await twice(triumvir, (manager) => save(manager, item, 5));
  for (const block of [(db) => add(db, item), (db) => db.transaction((inner) => add(inner, item))]) {
    await assert.rejects(twice(triumvir, block), REFUSED);
  }
  assert.equal(await stored(id), 5);
  await twice(triumvir, async (manager) => add(manager, await load(manager)));
  assert.equal(await stored(id), 6);
});
