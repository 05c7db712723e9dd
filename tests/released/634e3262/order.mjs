// Written for the package of 634e3262. Never change it: every later version must run it.

import { createRequire } from "node:module";

const load = createRequire(new URL("../../../clients/node/package.json", import.meta.url));
const { Pool } = load("pg");
const { managed, Refused, Triumvir } = load("triumvir");

const client = new Triumvir();
const orders = managed(new Pool({ database: "orders" }));
const stock = managed(new Pool({ database: "stock" }));

async function take(t, books) {
  await t.at("stock", stock, (db) => db.query("update stock set n = n - $1", [books]));
}

async function insert(t, number) {
  await t.at("orders", orders, (db) => db.query("insert into orders (attempt) values ($1)", [number]));
}

await client.transact(async (t) => {
  await insert(t, 1);
  await take(t, 1);
});

const order = client
  .saga("order")
  .step("reserve", (step) => take(step, 1), { undo: (step) => take(step, -1) })
  .call("charge", (call) => call.key)
  .wait("approved", { within: 3_600_000 })
  .step("place", async (step) => {
    if (!step.resultOf("approved")) throw new Refused("not approved");
    await insert(step, step.input.number);
  });

const stop = new AbortController();
const worker = order.work({ signal: stop.signal });
for (const number of [2, 3]) {
  const saga = await order.start(number, { number });
  await saga.signal("approved", number === 2);
  console.log(await saga.wait());
}
stop.abort();
await worker;
await Promise.all([orders.end(), stock.end()]);
client.close();
