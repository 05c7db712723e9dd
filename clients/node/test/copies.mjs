// The package and a bundled copy of it share their transactions in one process.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { drizzle as onMysql } from "drizzle-orm/mysql2";
import { drizzle as onPg } from "drizzle-orm/node-postgres";
import { build } from "esbuild";
import * as main from "triumvir";
import * as shop from "./shop.mjs";

const { assertRows, ending, ignore, insert, mistake, newPool, nextNumber, OutOfStock, raise } = shop;
const [directory, cwd] = [await mkdtemp(`${tmpdir()}/triumvir-`), new URL("..", import.meta.url)];
after(() => rm(directory, { recursive: true }));
const outfile = `${directory}/bundled.mjs`;
const stdin = { contents: 'export * from "triumvir"', resolveDir: fileURLToPath(cwd) };
await build({ stdin, outfile, bundle: true, format: "esm", platform: "node" });
const copies = { installed: main, bundled: await import(outfile) };

const clientOf = (copy, databases) => new copy.Triumvir({ replicas: shop.cluster.replicas, databases, logger: { warn: ignore } });
const write = (n) => (db) => db.query(insert(n)).then(ignore);

function pools(test, guard) {
  const [orders, stock] = shop.DATABASES.map((name) => guard(newPool(name, "app")));
  test.after(() => Promise.all([orders.end(), stock.end()]));
  return { orders, stock };
}

/** `work` writes the row `n` in both databases. */
async function isAtomic(client, work) {
  const n = nextNumber();
  await assert.rejects(client.transact((t) => work(t, n).then(() => raise())), OutOfStock);
  await assertRows(n, []);
  await client.transact((t) => work(t, n));
  await assertRows(n, [n]);
}

test("the package loads after the bundle", () => {
  execFileSync(process.execPath, ["-e", `import(${JSON.stringify(outfile)}).then(() => require("triumvir"))`], { cwd });
});

test("a transaction whose id the bundle hands out does not commit in one phase", async (test) => {
  const [databases, n] = [pools(test, main.guarded), nextNumber()];
  const [first, second] = [shop.client({ databases, onePhase: true }), clientOf(copies.bundled, databases)];
  const work = (t) => t.at("orders", write(n)).then(() => t.id);
  assert.equal(await first.abort(await first.transact((transaction) => second.transact(work, { transaction }))), "committed");
  await assertRows(n, [n], []);
});

for (const [own, other] of [["installed", "bundled"], ["bundled", "installed"]]) {
  const [outer, inner] = [copies[own], copies[other]];

  test(`the ${other} copy joins and guards a transaction of the ${own} one`, async (test) => {
    const databases = pools(test, inner.guarded);
    const [first, second] = [clientOf(outer, databases), clientOf(inner, databases)];
    await isAtomic(first, async (transaction, n) => {
      await second.transact((t) => t.at("stock", write(n), { once: ["copies", n] }), { transaction });
      await transaction.at("orders", () => second.transact((t) => t.at("orders", write(n)), { transaction }));
    });
    await assert.rejects(first.transact(() => second.transact(ignore).catch(ignore)), mistake(/another transaction/));
    await assert.rejects(first.transact(() => databases.orders.query("select 1").catch(ignore)), mistake(/by itself/));
    await first.transact(() => second.independent(() => databases.orders.query("select 1")));
    const above = clientOf(outer, { ...databases, orders: (shop.isMysql ? onMysql : onPg)({ client: databases.orders }) });
    await isAtomic(above, (t, n) => t.at("orders", (db) => db.execute(insert(n))).then(() => t.at("stock", write(n))));
  });

  test(`the ${other} copy starts a saga with the ${own} one`, async (test) => {
    const [n, databases] = [nextNumber(), pools(test, outer.guarded)];
    const first = clientOf(outer, databases);
    const saga = clientOf(inner, databases).saga(`copies-${n}`).wait("go");
    saga.step("write", (transaction) => first.transact((t) => t.at("stock", write(n)), { transaction }));
    shop.working(test, saga);
    await first.transact(async (transaction) => {
      await transaction.at("orders", write(n), { once: ["copies", n] });
      await (await saga.start(1, null, { transaction })).signal("go", null, { transaction });
    });
    assert.equal(await ending(saga.handle(1)), "done");
    await assertRows(n, [n]);
  });
}
