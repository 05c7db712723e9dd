// What is special about Prisma 8. It also takes part in the tests of all registered libraries.

import assert from "node:assert/strict";
import { test } from "node:test";
import { guarded, Unknown } from "triumvir";
import { LIBRARIES, newPrisma8 } from "./libraries.mjs";
import { url } from "./server.mjs";
import { assertRows, behindGateway, client, ignore, nextNumber, raise } from "./shop.mjs";

const { open, write, close } = LIBRARIES["Prisma 8"];

test("Prisma 8 without a guarded pool is refused", async (test) => {
  const orders = newPrisma8({ url: url("orders") });
  test.after(() => orders.close());
  assert.throws(() => guarded(orders), /needs a guarded pool/);
  const refused = client({ databases: { orders } }).transact((t) => t.at("orders", ignore));
  await assert.rejects(refused, /needs a guarded pool/);
});

test("the middleware of Prisma 8 learns the outcome from the cluster, and its timeout does not apply", async (test) => {
  const events = [];
  const activityFinalized = ({ kind }, { outcome }) => void (kind === "statement" && events.push(outcome));
  const middleware = [{ name: "cache", activityFinalized }];
  const orders = open("orders", undefined, { middleware, transactionOptions: { timeout: 1 } });
  test.after(() => close(orders));
  let isLost = false;
  const change = async (call, forward) => {
    const answer = await forward();
    if (call === "commit") events.push("decided");
    return call === "commit" && isLost ? [400, {}] : answer;
  };
  const triumvir = await behindGateway(test, change, { databases: { orders } });
  const order = (block) => triumvir.transact((t) => t.at("orders", block));
  const n = nextNumber();

  await order(async (db) => {
    await db.transaction((inner) => write(inner, n + 1).then(() => raise())).catch(ignore);
    await write(db, n);
  });
  assert.deepEqual(events.splice(0).slice(-3), ["rolled-back", "decided", "committed"]);
  await assertRows(n, [n], []);

  isLost = true;
  const lost = order((db) => write(db, n + 1));
  await assert.rejects(lost, Unknown);
  assert.deepEqual(events.slice(-2), ["decided", "unknown"]);
});

test("Prisma 8 reads with a cursor in a block", async (test) => {
  const [n, orders] = [nextNumber(), open("orders", undefined, { cursor: {} })];
  test.after(() => close(orders));
  const block = (db) => write(db, n).then(() => db.orm.public.t.where({ n }).all());
  const triumvir = client({ databases: { orders } });
  assert.deepEqual(await triumvir.transact((t) => t.at("orders", block)), [{ n }]);
  const swallowed = triumvir.transact((t) => t.at("orders", (db) => write(db, n + 1).then(() => block(db).catch(ignore))));
  await assert.rejects(swallowed, { name: "NotPrepared" });
  await assertRows(n, [n], []);
});
