// Places an order for each line `NUMBER ITEM` of its input, with the default settings.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const load = createRequire(new URL("../../../clients/node/package.json", import.meta.url));
const { Pool } = load("pg");
const { guarded, Triumvir } = load("triumvir");

const orders = guarded(new Pool({ database: "orders" }));
const stock = guarded(new Pool({ database: "stock" }));
const client = new Triumvir({ databases: { orders, stock } });

for await (const line of createInterface({ input: process.stdin })) {
  const [number, item] = line.split(" ");
  try {
    await client.transact(async (t) => {
      await t.at("orders", (db) => db.query("insert into placed_orders values ($1, $2)", [number, item]));
      await t.at("stock", (db) => db.query("update items set in_stock = in_stock - 1 where name = $1", [item]));
    });
    console.log("order placed");
  } catch (error) {
    console.log(`order failed: ${error}`);
  }
}
