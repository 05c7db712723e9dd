// Places an order with Knex: node with_knex.mjs NUMBER ITEM

import knex from "knex";
import { guarded, Triumvir } from "triumvir";

const [number, item] = process.argv.slice(2);
const orders = guarded(knex({ client: "pg", connection: { database: "orders" } }));
const stock = guarded(knex({ client: "pg", connection: { database: "stock" } }));

try {
  await new Triumvir({ databases: { orders, stock } }).transact(async (t) => {
    await t.at("orders", (db) => db("placed_orders").insert({ number, item }));
    const taken = await t.at("stock", (db) =>
      db("items").where("name", item).where("in_stock", ">", 0).decrement("in_stock"),
    );
    if (!taken) throw new Error(`${item} is sold out`);
  });
  console.log(`order ${number} is placed`);
} finally {
  await Promise.all([orders.destroy(), stock.destroy()]);
}
