// Statements that do not pass the gate one by one: streams, prepared statements, and those past the handle.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { sql } from "drizzle-orm";
import { sql as template } from "kysely";
import { guarded } from "triumvir";
import { table } from "./libraries.mjs";
import { assertRows, client, ending, gate, ignore, insert, isMysql, mistake, newPool, nextNumber, raise, working } from "./shop.mjs";
import { plain, registered } from "./stacks.mjs";

/** By library, a stream of the values of an expression for these rows of `t`. */
const STREAMS = {
  TypeORM: (db, value, rows) => db.createQueryBuilder().select(value, "v").from("t", "t").where(rows).stream(),
  Kysely: (db, value, rows) => db.selectFrom("t").select(template.raw(value).as("v")).where(template.raw(rows)).stream(),
  Drizzle: (db, value, rows) => db.select({ v: sql.raw(value) }).from(table).where(sql.raw(rows)).iterator(),
};

async function collected(stream) {
  const values = [];
  for await (const { v } of await stream) values.push(v);
  return values;
}

async function first(stream) {
  for await (const row of await stream) return row;
}

for (const [name, open] of isMysql ? Object.entries(STREAMS) : []) {
  describe(`a stream of ${name}`, () => {
    const stack = registered[name];
    const good = (db, n) => open(db, "n", `n = ${n}`);
    const bad = (db) => open(db, "missing", "true");

    test("is read, or left early", async () => {
      const read = async (db, n) => {
        assert.deepEqual(await collected(good(db, n)), [n]);
        await first(good(db, n));
      };
      await stack.order(read).commits();
    });

    test("fails the transaction if its error is swallowed", async () => {
      await stack.order((db) => collected(bad(db)).catch(ignore)).fails(mistake(/has failed/));
    });

    test("fails the transaction if its error follows the last row that is read", async () => {
      const read = async (db, n) => {
        await stack.run(db, insert(n + 1));
        await first(open(db, `(select ${n} union select n)`, `n in (${n}, ${n + 1})`));
      };
      await stack.order((db, n) => read(db, n).catch(ignore)).fails(mistake(/has failed/));
    });

    test("may fail in an inner transaction", async () => {
      await stack.order((db) => stack.transaction(db, (inner) => collected(bad(inner))).catch(ignore)).commits();
    });

    if (name === "TypeORM") return;

    test("fails the transaction if it stays open", async () => {
      await stack.order((db, n) => good(db, n).next()).fails(mistake(/ends before/));
    });
  });
}

if (isMysql) {
  test("a statement that was prepared before the transaction may only read", async (test) => {
    const connection = await plain.databases.orders.getConnection();
    test.after(() => connection.release());
    const [write, read] = await Promise.all([connection.prepare(insert("?")), connection.prepare("select 1")]);
    await plain.order(() => read.execute()).commits();
    await plain.order((_, n) => write.execute([n + 1]).catch(ignore)).fails(mistake(/would commit by itself/));
    const n = nextNumber();
    await plain.order(() => plain.client.independent(() => write.execute([n]))).commits();
    await assertRows(n, [n], []);
  });
} else {
  test("after a ROLLBACK past the handle, the handle writes nothing", async (test) => {
    const orders = guarded(newPool("orders", undefined, 1));
    test.after(() => orders.end());
    let raw;
    orders.on("connect", (connection) => (raw = connection.query.bind(connection)));
    const order = plain.order((db, n) => raw("rollback").then(() => db.query(insert(n + 1))));
    await order.fails(mistake(/ROLLBACK/), order.work, client({ databases: { ...plain.databases, orders } }));
  });
}

test("a block with a savepoint does not undo the write of a concurrent task in the block around it", async () => {
  const [hasBegun, hasWritten] = [gate(), gate()];
  const failing = () => (hasBegun.open(), hasWritten.then(() => raise()));
  const both = (db, n, t) =>
    Promise.all([
      t.at("orders", failing, { savepoint: true }).catch(ignore),
      hasBegun.then(() => db.query(insert(n + 1))).then(hasWritten.open),
    ]);
  await plain.order(both).fails(mistake(/concurrent work/));
});

test("the signal of a local step is refused, and so is the cancel of a block that has joined", async (test) => {
  const [{ client: own }, n, errors] = [plain, nextNumber(), []];
  const receiver = await own.saga("strict-receiver").start(n);
  async function send({ failures }, db) {
    if (failures) return;
    await db.query(insert(n));
    errors.push(await receiver.signal("add").catch(String));
  }
  const sender = own.saga("strict-local").local("send", "orders", send, { timeout: 300_000, pause: 1 });
  working(test, sender);
  assert.equal(await ending(sender.start(n)), "done");
  assert.match(errors.join(), /^NotPrepared: .*`outbox`/);
  const joined = own.join(await own.transact((t) => t.id));
  await assert.rejects(joined.at("orders", () => receiver.cancel().catch(ignore)), mistake(/service that commits/));
  await assertRows(n, []);
  assert.equal((await receiver.describe()).state, "running");
});
