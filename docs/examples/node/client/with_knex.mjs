// Places an order with Knex: node with_knex.mjs NUMBER ITEM

import knex from "knex";
import { managed, Triumvir } from "triumvir";

const [number, item] = process.argv.slice(2);
const orders = managed(knex({ client: "pg", connection: { database: "orders" } }));
const stock = managed(knex({ client: "pg", connection: { database: "stock" } }));

try {
  await new Triumvir().transact(async (t) => {
    await t.at("orders", orders, (db) => db("placed_orders").insert({ number, item }));
    const taken = await t.at("stock", stock, (db) =>
      db("items").where("name", item).where("in_stock", ">", 0).decrement("in_stock"),
    );
    if (!taken) throw new Error(`${item} is sold out`);
  });
  console.log(`order ${number} is placed`);
} finally {
  await Promise.all([orders.destroy(), stock.destroy()]);
}
