// Places an order with a row, a message and a payment. Prints the id of each attempt when its row is prepared.

import { createRequire } from "node:module";

const load = createRequire(new URL("../../../../clients/node/package.json", import.meta.url));
const { Pool } = load("pg");
const { guarded, Triumvir } = load("triumvir");

const pool = guarded(new Pool({ database: "orders" }));
const client = new Triumvir({ databases: { orders: pool }, patience: 3_600_000 });
await client.transact(async (t) => {
  // Only a block that has joined prepares its work before the transaction ends.
  t.add("orders", { prepared: true });
  await client.join(t.id).at("orders", (db) => db.query("insert into orders (txn) values ($1)", [t.id]));
  console.log(t.id);
  t.add("events", { publish: [{ to: "orders.created", data: { item: "bücher" } }] });
  t.add("payments", { request: { account: "ann", amount: 20 } });
});
await pool.end();
