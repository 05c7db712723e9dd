// Written for the package of ebf3a2f2. Never change it: every later version must run it.

import { createRequire } from "node:module";

const load = createRequire(new URL("../../../clients/node/package.json", import.meta.url));
const { Pool } = load("pg");
const { guarded, outbox, Refused, Triumvir } = load("triumvir");

const orders = guarded(new Pool({ database: "orders" }));
const stock = guarded(new Pool({ database: "stock" }));
const client = new Triumvir({ databases: { orders, stock } });

async function take(db, books) {
  await db.query("update stock set n = n - $1", [books]);
}

async function insert(db, number) {
  await db.query("insert into orders (attempt) values ($1)", [number]);
}

await client.transact(async (t) => {
  await t.at("orders", (db) => insert(db, 1), { once: ["shop", 1] });
  await t.at("stock", (db) => take(db, 1));
});

function decide(call) {
  if (call.visit === 1) {
    call.goTo("decide");
    call.wakeAfter(10);
  } else if (call.resultOf("answer").signal === "approved") {
    call.goTo("place");
  }
}

const order = client
  .saga("order", { version: 1 })
  .local("reserve", "stock", (_, db) => take(db, 1), { undo: (_, db) => take(db, -1) })
  .wait("answer", { signals: ["approved", "declined"] })
  .call("decide", decide, { attempts: 100 })
  .call("decline", () => {
    throw new Refused("not approved");
  })
  .local("place", "orders", (step, db) => insert(db, step.input));

const stop = new AbortController();
const worker = order.work({ signal: stop.signal });
for (const number of [2, 3]) {
  const saga = await order.start(number, number);
  const connection = await orders.connect();
  await connection.query("begin");
  await outbox(connection).signal("order", number, number === 2 ? "approved" : "declined");
  await connection.query("commit");
  connection.release();
  console.log(await saga.wait());
}
stop.abort();
await worker;
await Promise.all([orders.end(), stock.end()]);
client.close();
