// What is special to each ORM.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { eq, sql } from "drizzle-orm";
import { guarded } from "triumvir";
import { drizzle, table } from "./libraries.mjs";
import {
  assertRows,
  behindGateway,
  client,
  ignore,
  insert,
  isMysql,
  mistake,
  newPool,
  nextNumber,
  OutOfStock,
  query,
  raise,
  saying,
} from "./shop.mjs";
import { registered } from "./stacks.mjs";

const { Prisma, TypeORM, Sequelize, Drizzle, Knex } = registered;
const atOrders = (stack, work) => stack.client.transact((t) => t.at("orders", work));

test("Prisma: services with nested writes and both kinds of `$transaction` run on the handle", async () => {
  await query("orders", "create table author (id int primary key)");
  await query("orders", `create table book (id int primary key, ${isMysql ? "authorId" : '"authorId"'} int)`);
  const add = (prisma, id) => prisma.author.create({ data: { id, books: { create: [{ id }] } } });
  const books = await atOrders(Prisma, async (prisma) => {
    await prisma.$transaction([add(prisma, 1), add(prisma, 2)]);
    await assert.rejects(prisma.$transaction([add(prisma, 3), add(prisma, 1)]), { code: "P2002" });
    await Promise.all([4, 5].map((id) => prisma.$transaction((tx) => add(tx, id))));
    await assert.rejects(prisma.author.delete({ where: { id: 9 } }), { code: "P2025" });
    await prisma.$executeRaw`update book set id = ${3} where id = ${2}`;
    return prisma.author.findUnique({ where: { id: 1 } }).books();
  });
  assert.deepEqual(books, [{ id: 1, authorId: 1 }]);
  const half = (prisma) =>
    prisma.author.update({
      where: { id: 1 },
      data: { books: { create: { id: 7 }, update: { where: { id: 8 }, data: { id: 9 } } } },
    });
  await assert.rejects(
    atOrders(Prisma, (prisma) => half(prisma).catch(ignore)),
    mistake(/has failed/),
  );
  assert.deepEqual(
    (await query("orders", "select id from book order by id")).map(({ id }) => id),
    [1, 3, 4, 5],
  );
});

test("Prisma: its own timeout does not end the transaction", async (test) => {
  const prisma = Prisma.library.open("orders", undefined, { transactionOptions: { timeout: 1, maxWait: 1 } });
  test.after(() => prisma.$disconnect());
  const n = nextNumber();
  const work = (db) => setTimeout(20).then(() => db.t.create({ data: { n } }));
  await client({ databases: { orders: prisma } }).transact((t) => t.at("orders", work));
  await assertRows(n, [n], []);
  const extended = client({ databases: { orders: guarded(prisma).$extends({}) } });
  await assert.rejects(
    extended.transact((t) => t.at("orders", ignore)),
    /your last `\$extends`/,
  );
});

test("Prisma: an extension that queries a client below it is refused", async (test) => {
  const base = Prisma.library.open("orders");
  test.after(() => base.$disconnect());
  const middle = base.$extends({});
  const batch = ({ args, query }) => middle.$transaction([middle.$queryRaw`select 1`, query(args)]);
  const t = {
    delete: ({ args }) => base.t.create({ data: args.where }),
    update: ({ args }) => middle.t.create({ data: args.where }),
    deleteMany: ({ args }) => base.$executeRawUnsafe(insert(args.where.n)),
    count: batch,
  };
  const orders = guarded(middle.$extends({ query: { t } }));
  for (const operation of Object.keys(t)) {
    const n = nextNumber();
    const work = (db) => db.t[operation]({ where: { n } }).catch(ignore);
    await assert.rejects(atOrders({ client: client({ databases: { orders } }) }, work), mistake(/past that block's/));
    await assertRows(n, []);
    await work(orders);
    await assertRows(n, operation === "count" ? [] : [n], []);
  }
});

for (const name of ["Prisma", "TypeORM", "Sequelize", "Drizzle", "postgres.js"].filter((name) => registered[name])) {
  test(`${name}: an inner transaction has a handle of its own`, async () => {
    const stack = registered[name];
    const failing = (db, work) => stack.transaction(db, async (inner) => (await work(inner), raise())).catch(ignore);
    const write = (db, n) => stack.library.write(db, n + 1);
    await stack.order((db, n) => failing(db, () => write(db, n))).fails(mistake(/handle outside it/));
    await stack.order((db, n) => failing(db, () => stack.run(db, insert(n + 1)))).fails(mistake(/handle outside it/));
    const deeper = (db, n) => stack.transaction(db, (middle) => failing(middle, () => write(middle, n)));
    await stack.order(deeper).fails(mistake(/handle outside it/));
    const kept = async (db, n) => {
      let handle;
      await failing(db, (inner) => (handle = inner));
      await write(handle, n).catch(ignore);
    };
    await stack.order(kept).fails(mistake(/inner transaction has failed/));
    await stack.order((db, n, t) => failing(db, () => t.at("orders", (db) => write(db, n)))).commits();
    const read = {
      Prisma: (db) => db.t.count(),
      TypeORM: (db) => db.getRepository("t").findBy({ n: 0 }),
      Sequelize: (transaction) => transaction.sequelize.models.t.count({ transaction }),
      Drizzle: (db) => db.select().from(table),
    }[name];
    if (read) await stack.order((db) => failing(db, () => read(db))).commits();
  });
}

test("Sequelize: `findOrCreate` creates a row, and finds one that is created meanwhile", async (test) => {
  const [n, other, { t: model }] = [nextNumber(), nextNumber(), Sequelize.databases.orders.models];
  const race = ({ n: created }) => created === n + 1 && query("orders", insert(created));
  model.addHook("beforeValidate", "race", race);
  test.after(() => model.removeHook("beforeValidate", "race"));
  const work = async (transaction) => {
    for (const number of [n, n + 1]) {
      const [row, isNew] = await model.findOrCreate({ where: { n: number }, transaction });
      assert.deepEqual([row.n, isNew], [number, number === n]);
    }
    const [row, isNew] = await model.findOrCreate({ where: { n: other }, transaction, hooks: false });
    assert.deepEqual([row.n, isNew], [other, true]);
  };
  await Sequelize.client.transact((t) => t.at("orders", work, { isolation: "read committed" }));
  await assertRows(n, [n, n + 1], []);
});

test("Sequelize: an unmanaged inner transaction cannot undo a write of the outer handle", async () => {
  const { write } = Sequelize.library;
  const undoing = (isOuter) => async (transaction, n) => {
    const inner = await transaction.sequelize.transaction({ transaction });
    await write(isOuter ? transaction : inner, n + 1);
    await inner.rollback();
  };
  await Sequelize.order(undoing(true)).fails(mistake(/handle outside it/));
  await Sequelize.order(undoing(false)).commits();
});

test("Sequelize: a query that gets its transaction from a CLS namespace passes the gate", async (test) => {
  const { orders } = Sequelize.databases;
  const storage = new AsyncLocalStorage();
  // Sequelize cannot forget a namespace, but this one is empty afterwards.
  orders.constructor.useCLS({ bind: ignore, run: (work) => work(), get: () => storage.getStore(), set: ignore });
  test.after(() => storage.disable());
  const implicit = (sql) => (transaction, n) => storage.run(transaction, () => orders.query(sql(n)).catch(ignore));
  await Sequelize.order(implicit(() => "commit")).fails(mistake(/COMMIT/));
  await Sequelize.order(implicit(insert)).fails(mistake(/has failed/));
  const { work, n } = Sequelize.order(implicit((n) => insert(n + 1)));
  await Sequelize.client.transact(work);
  await assertRows(n, [n, n + 1], [n]);
});

test("TypeORM: the write of a subscriber belongs to the inner transaction that has caused it", async (test) => {
  const { subscribers } = TypeORM.databases.orders;
  const [logged, write] = [nextNumber(), TypeORM.library.write];
  const afterInsert = test.mock.fn(({ manager }) => manager.query(insert(logged)));
  subscribers.push({ afterInsert });
  test.after(() => subscribers.pop());
  const failing = (db, n) => db.transaction((inner) => write(inner, n + 1).then(() => raise()));
  await TypeORM.order((db, n) => assert.rejects(failing(db, n), OutOfStock)).commits();
  assert(afterInsert.mock.callCount());
  await assertRows(logged, []);
});

test("Kysely: a version without `getExecutor` is refused", async () => {
  const orders = { withoutPlugins: ignore, connection: ignore };
  await assert.rejects(atOrders({ client: client({ databases: { orders } }) }, ignore), /version of Kysely/);
});

test("Drizzle: the handle works in any context, and takes no other query", async () => {
  const [n, db, elsewhere] = [nextNumber(), Drizzle.databases.orders, AsyncLocalStorage.snapshot()];
  const mine = (handle) => handle.select().from(table).where(eq(table.n, n));
  const work = async (handle) => {
    await elsewhere(async () => handle.transaction((tx) => tx.insert(table).values({ n })));
    await elsewhere(async () => await handle.execute(`update t set n = n where n = ${n}`));
    assert.deepEqual(await elsewhere(() => mine(handle).prepare("mine").execute()), [{ n }]);
    assert.deepEqual(await elsewhere(async () => await mine(db)), []);
    if (isMysql) for await (const row of mine(handle).iterator()) assert.deepEqual(row, { n });
  };
  await atOrders(Drizzle, work);
  await assertRows(n, [n], []);
  const stray = (handle) => handle.transaction(() => db.insert(table).values({ n: n + 1 }));
  await assert.rejects(atOrders(Drizzle, stray), saying(/past that block's/));
});

test("Drizzle with a schema", async (test) => {
  const [n, elsewhere] = [nextNumber(), AsyncLocalStorage.snapshot()];
  const orders = guarded(drizzle(newPool("orders"), { schema: { table }, mode: "planetscale" }));
  test.after(() => orders.$client.end());
  const work = async (handle) => {
    await handle.transaction((tx) => tx.execute(insert(n)));
    await assert.rejects(handle.transaction((tx) => tx.execute(insert(n + 1)).then(() => tx.rollback())), /Rollback/);
    assert.equal(await handle.$count(table, eq(table.n, n)), 1);
    return handle.query.table.findFirst({ where: eq(table.n, n) });
  };
  assert.deepEqual(await atOrders({ client: client({ databases: { orders } }) }, (handle) => elsewhere(work, handle)), { n });
  await assertRows(n, [n], []);
});

/** The first commit request gets a conflict. */
async function refusingOnce(test, { databases }) {
  let commits = 0;
  const change = async (call, forward, { url }) => {
    if (call !== "commit" || commits++) return forward();
    await client().abort(url.split("/")[3], ["orders"]);
    return forward();
  };
  return behindGateway(test, change, { databases });
}

test("Sequelize: `afterCommit` runs only after the commit", async (test) => {
  const [n, seen] = [nextNumber(), []];
  const hook = async () => seen.push((await query("orders", `select n from t where n = ${n}`)).length);
  const work = (transaction) => (transaction.afterCommit(hook), Sequelize.library.write(transaction, n));
  await (await refusingOnce(test, Sequelize)).transact((t) => t.at("orders", work));
  assert.deepEqual(seen, [1]);
});

test("Sequelize: the application's `commit` and `rollback` fail the transaction", async (test) => {
  test.mock.method(console, "warn", ignore);
  await Sequelize.order((transaction) => transaction.commit().catch(ignore)).fails(mistake(/COMMIT/));
  await Sequelize.order((transaction) => transaction.rollback()).fails(mistake(/ROLLBACK/));
  await Sequelize.order().commits();
});

test("TypeORM: subscribers may write before the commit, and learn its outcome", async (test) => {
  const [n, seen, { subscribers }] = [nextNumber(), [], TypeORM.databases.orders];
  subscribers.push({
    beforeTransactionCommit: ({ manager }) => manager.query(insert(n)),
    afterTransactionCommit: () => seen.push("commit"),
    afterTransactionRollback: () => seen.push("rollback"),
  });
  test.after(() => subscribers.pop());
  await (await refusingOnce(test, TypeORM)).transact((t) => t.at("orders", ignore));
  assert.deepEqual([seen[0], seen.indexOf("commit")], ["rollback", seen.length - 1]);
  await assertRows(n, [n], []);
});

test("Drizzle: subqueries, prepared queries and templates", async () => {
  const n = nextNumber();
  const rows = await atOrders(Drizzle, async (db) => {
    await db
      .insert(table)
      .values({ n: sql.placeholder("n") })
      .prepare("add")
      .execute({ n });
    const mine = db.select().from(table).where(eq(table.n, n)).as("mine");
    return db.select({ n: mine.n }).from(mine);
  });
  assert.deepEqual(rows, [{ n }]);
  await Drizzle.order((db) => db.execute(sql`${sql.raw("commit")}`)).fails(mistake(/COMMIT/));
});

test("Knex: concurrent transactions in one block commit, unless one of them rolls back", async () => {
  const both = (fails) => (db, n) =>
    Promise.allSettled(
      [0, 1].map((i) =>
        db.transaction((trx) => (i ? trx("t").insert({ n: n + 1 }) : trx.raw(`select ${fails ? "no" : 1}`))),
      ),
    );
  await Knex.order(both(true)).fails(saying(/concurrent work|has failed/));
  const { work, n } = Knex.order(both(false));
  await Knex.client.transact(work);
  await assertRows(n, [n, n + 1], [n]);
});
