// An inherited context may refuse work, but never takes it into a transaction. Copies of the package share contexts.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { Conflict, Refused, Unknown } from "triumvir";
import {
  assertRows,
  client,
  cluster,
  gate,
  ignore,
  insert,
  mistake,
  nextNumber,
  otherCluster,
  OutOfStock,
  raise,
  triumvir,
  until,
} from "./shop.mjs";
import { plain } from "./stacks.mjs";

const { databases } = plain;
const directory = await mkdtemp(join(tmpdir(), "triumvir-"));
after(() => rm(directory, { recursive: true }));
const outfile = join(directory, "bundle.mjs");
const stdin = { contents: 'export * from "triumvir"', resolveDir: fileURLToPath(new URL(".", import.meta.url)) };
await build({ stdin, outfile, bundle: true, minify: true, format: "esm", platform: "node" });
const copy = await import(outfile);

/** As p-limit 3: each task is started by the end of the one before it, and so inherits its context. */
function queue() {
  const waiting = [];
  const next = () => waiting[0]?.().finally(() => (waiting.shift(), next()));
  return (task) => new Promise((resolve, reject) => waiting.push(() => task().then(resolve, reject)) === 1 && next());
}

/** Runs `other` while a request that will fail holds the queue. Returns whether it has succeeded. */
async function behindFailingRequest(other) {
  const [limit, holds, isQueued, hasEnded] = [queue(), gate(), gate(), gate()];
  const block = () =>
    limit(() => (holds.open(), isQueued))
      .then(() => hasEnded)
      .then(() => raise());
  const failing = assert.rejects(
    plain.client.transact((t) => t.at("orders", block)),
    OutOfStock,
  );
  await holds;
  const hasSucceeded = await other((task) => [limit(task), isQueued.open()][0]).then(
    () => true,
    () => false,
  );
  hasEnded.open();
  await failing;
  return hasSucceeded;
}

test("a task from a shared queue is refused, or writes where it means to", async () => {
  const n = nextNumber();
  const bystander = (limit) => limit(async () => databases.orders.query(insert(n)));
  const nested = (limit) => limit(() => plain.client.transact((t) => plain.write(t, "stock", n)));
  const withoutDatabases = (limit) => limit(() => triumvir.transact(ignore));
  for (const other of [bystander, nested, withoutDatabases]) assert.equal(await behindFailingRequest(other), false);
  await assertRows(n, []);
  const withHandle = (limit) => plain.client.transact((t) => t.at("orders", (db) => limit(() => db.query(insert(n)))));
  const apart = (limit) => limit(AsyncResource.bind(() => databases.stock.query(insert(n))));
  for (const other of [withHandle, apart]) assert.equal(await behindFailingRequest(other), true);
  await assertRows(n, [n]);
});

test("a saga's start needs its transaction", async () => {
  for (const own of [plain.client, triumvir]) {
    await assert.rejects(
      own.transact(() => own.saga("implicit").start(1)),
      mistake(/option `transaction`/),
    );
  }
});

test("a nested call needs its transaction through another spelling and another copy, but not in another cluster", async (test) => {
  const n = nextNumber();
  const inner = (t) => plain.write(t, "stock", n);
  const replicas = cluster.replicas.map((one) => one.replace("127.0.0.1", "localhost"));
  for (const other of [client({ replicas }), new copy.Triumvir({ replicas: cluster.replicas })]) {
    await assert.rejects(
      plain.client.transact(() => other.transact(inner).catch(ignore)),
      mistake(/option `transaction`/),
    );
    await assert.rejects(
      plain.client.transact((transaction) => other.transact(inner, { transaction }).then(() => raise())),
      OutOfStock,
    );
    await assertRows(n, []);
  }
  test.after(otherCluster.stop);
  const foreign = client({ replicas: otherCluster.replicas });
  // A new cluster gets its id after a moment.
  await until(() => triumvir.transact(async (outer) => (await foreign.transact((t) => t.id)) !== outer.id).catch(ignore));
});

test("an ESM bundle shares pools and classes with the package", async () => {
  const order = plain.order();
  const bundled = new copy.Triumvir({ replicas: cluster.replicas, databases, logger: { warn: ignore } });
  await order.commits(order.work, bundled);
  await assert.rejects(
    bundled.transact(() => databases.orders.query("select 1")),
    copy.NotPrepared,
  );
  class Own extends Refused {}
  const kinds = [
    new Unknown("") instanceof copy.Unknown,
    new copy.Conflict("") instanceof Refused,
    new Own("") instanceof Own,
  ];
  const others = [new Refused("") instanceof Conflict, new Refused("") instanceof Own, null instanceof Refused];
  assert.deepEqual([kinds.every(Boolean), others.some(Boolean)], [true, false]);
});
