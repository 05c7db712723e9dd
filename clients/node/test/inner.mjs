// Where a transaction inside a block must not behave as the savepoint that it is.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Conflict } from "triumvir";
import { gate, ignore, insert, isMysql, mistake, nextNumber, query, raise, saying } from "./shop.mjs";
import { plain, registered, withRegistered } from "./stacks.mjs";

const SETTINGS =
  "select concat_ws('|', current_user, current_setting('search_path'), current_setting('timezone'), " +
  "coalesce(current_setting('app.tenant', true), ''), current_setting('app.actor')) as settings";
const atOrders = (stack, work, options) => stack.client.transact((t) => t.at("orders", work, options));
const tenant = (stack, db) => stack.value(stack.run(db, "select current_setting('app.tenant') as tenant"));

/** An application's own retries, which end in an error of its own. `calls` gets the number of each that gets through. */
async function withRetries(stack, db, work, calls) {
  for (let i = 0; i < 3; i++) {
    const counted = (inner) => stack.run(inner, "select 1").then(() => (calls.push(i), work(inner)));
    if (await stack.transaction(db, counted).then(() => true, ignore)) return;
  }
  raise();
}

if (isMysql) {
  test("a deadlock in an inner transaction is retried as a whole, whatever error follows", async () => {
    const [row, gates] = [nextNumber(), [gate(), gate()]];
    await query("orders", `${insert(row)}, (${row + 1})`);
    const lock = (db, i) => db.query(`select n from t where n = ${row + i} for update`);
    const both = (i) => async (db) => {
      await lock(db, i).then(gates[i].open);
      await gates[1 - i];
      await lock(db, 1 - i);
    };
    await Promise.all([0, 1].map((i) => plain.order((db) => withRetries(plain, db, both(i), [])).commits()));
  });
} else {
  withRegistered("inner transactions", (stack, name) => {
    const { run } = stack;

    test("a serialization failure is retried as a whole, whatever error follows", async () => {
      const [row, calls] = [nextNumber(), []];
      const update = `update t set n = n where n = ${row}`;
      await query("orders", insert(row));
      const block = async (db) => {
        await run(db, "select 1");
        if (order.calls === 1) await query("orders", update);
        await withRetries(stack, db, (inner) => run(inner, update), calls);
      };
      const order = stack.order(block, { isolation: "repeatable read" });
      await order.commits();
      assert(order.calls > 1 && calls.every((i) => i === 0));
    });

    // Its nested transactions are savepoints outside this package, too.
    if (name === "Sequelize") return;

    test("local settings end with their transaction", async () => {
      const block = async (db) => {
        await run(db, "set local app.actor = 'o''hara\\'");
        const before = await stack.value(run(db, SETTINGS));
        await stack.transaction(db, async (inner) => {
          await run(inner, "select set_config('app.tenant', concat('a', 'b'), true), set_config('app.actor', 'c', TRUE)");
          for (const what of ["search_path = a, b", "time zone 'Asia/Tokyo'", "role narrow", "app.tenant to d"]) {
            await run(inner, `set local ${what}`);
          }
          assert.equal(await stack.value(run(inner, SETTINGS)), "narrow|a, b|Asia/Tokyo|d|c");
        });
        assert.equal(await stack.value(run(db, SETTINGS)), before);
      };
      for (const isolation of [undefined, "repeatable read"]) await atOrders(stack, block, { isolation });
    });
  });

  test("the name for `set_config` may be a parameter", async () => {
    const [text, values] = ["select set_config($1, $2, true)", ["app.tenant", "inner"]];
    const template = (sql) => sql`select ${1}::int, set_config(${values[0]}, ${values[1]}, true)`;
    for (const [name, set] of Object.entries({
      pg: (db) => db.query(text, values),
      TypeORM: (db) => db.query(text, values),
      Knex: (db) => db.raw("select set_config(?, ?, true)", values),
      Prisma: (db) => template((...args) => db.$queryRaw(...args)),
      "postgres.js": template,
    })) {
      const stack = registered[name];
      const block = (db) => stack.transaction(db, set).then(() => tenant(stack, db));
      assert.equal(await atOrders(stack, block), "", name);
    }
  });

  test("a SET outlasts an inner transaction, and a SET LOCAL a block with a savepoint", async () => {
    const after = (text) => atOrders(plain, (db) => db.query(text).then(() => tenant(plain, db)));
    assert.equal(await after("begin; set local app.tenant = a; set app.tenant = b; commit"), "b");
    assert.equal(await after("begin; set local app.tenant = a; commit"), "");
    await assert.rejects(after("begin; set local app.tenant = a; commit; select 1"), mistake(/last statement/));
    const work = async (t) => {
      await t.at("orders", (db) => db.query("set local app.tenant = a"), { savepoint: true });
      return t.at("orders", (db) => tenant(plain, db));
    };
    assert.equal(await plain.client.transact(work), "a");
  });

  test("a local setting does not take the snapshot before a LOCK", async () => {
    const n = nextNumber();
    const work = async (db) => {
      await db.query("set local app.unknown = a");
      await query("orders", `${insert(n)} on conflict do nothing`);
      await db.query("lock table t");
      assert.equal((await db.query(`select from t where n = ${n}`)).rowCount, 1);
    };
    await atOrders(plain, (db) => plain.transaction(db, work), { isolation: "repeatable read" });
  });

  test("concurrent inner transactions with local settings fail", async () => {
    const { Prisma } = registered;
    const as = (db, name) => db.$transaction([db.$queryRaw`select set_config('app.tenant', ${name}, true)`, db.t.count()]);
    await Prisma.order((db) => Promise.all([as(db, "a"), as(db, "b")])).fails(saying(/concurrent work/));
  });

  test("after a conflict, a single attempt fails with `Conflict`", async () => {
    const conflict = "do $$ begin raise sqlstate '40001'; end $$";
    const work = (t) => t.at("orders", (db) => withRetries(plain, db, () => db.query(conflict), []));
    await assert.rejects(plain.client.begin(work), Conflict);
  });

  test("an inner transaction that runs into its statement timeout is rolled back, and the work goes on", async () => {
    const slow = (n) => (db) => db.query(`${insert(n + 1)}; set local statement_timeout = 200; select pg_sleep(100)`);
    const stubborn = (db, n) => assert.rejects(plain.transaction(db, slow(n)), { code: "57014" });
    await plain.order(stubborn).commits();
  });
}

withRegistered("nested inner transactions", (stack) => {
  test("a rollback undoes all of its transaction, also what came before those inside it", async () => {
    const failing = (n) => async (inner) => {
      await stack.run(inner, insert(n + 1));
      for (const work of [ignore, () => raise()]) await stack.transaction(inner, async () => work()).catch(ignore);
      raise();
    };
    await stack.order((db, n) => stack.transaction(db, failing(n)).catch(ignore)).commits();
  });
});

test("an inner transaction that gives up a statement rolls back before the work goes on", async () => {
  const { Drizzle } = registered;
  const impatient = (db, n) => db.transaction((tx) => Promise.race([tx.execute(insert(n + 1)), Promise.reject(1)]));
  await Drizzle.order((db, n) => impatient(db, n).catch(ignore)).commits();
});

test("a write that an inner transaction sends during its rollback does not commit", async () => {
  const { Drizzle } = registered;
  const order = Drizzle.order(async (db, n) => {
    let left;
    const write = (tx) => tx.execute(insert(n + 1)).catch(ignore);
    const work = (tx) => ((left = setImmediate().then(() => write(tx))), raise());
    await db.transaction(work).catch(ignore);
    await left;
  });
  await order.fails(mistake(/inner transaction has failed/));
});

for (const [name, stack] of Object.entries(registered)) {
  test(`${name}: the rollback of an inner transaction that has started a saga fails the whole`, async () => {
    const order = (isInside) =>
      stack.order(async (db, n, transaction) => {
        const start = () => stack.client.saga("inner").start(n, null, { transaction });
        await stack.transaction(db, start);
        await stack.transaction(db, async () => (isInside && (await start()), raise())).catch(ignore);
      });
    await order(true).fails(mistake(/cannot take back/));
    await order(false).commits();
  });
}
