"use strict";
// Places an order in two databases with pg (node-postgres): node with_pg.js NUMBER ITEM

const { Pool } = require("pg");
const { Triumvir } = require("./triumvir");

const triumvir = new Triumvir();

// No database sees a deadlock that spans two of them. Only a timeout ends it.
const settings = { options: "-c lock_timeout=5s" };
const orders = new Pool({ database: "orders", ...settings });
const stock = new Pool({ database: "stock", ...settings });
// Without a listener, a lost connection ends the process. The query that used it fails anyway.
for (const pool of [orders, stock]) {
  pool.on("error", () => {});
  pool.on("connect", (client) => client.on("error", () => {}));
}

/** Does the work in a transaction and prepares it. All of it must use the same client. */
async function prepared(transaction, name, pool, work) {
  const client = await pool.connect();
  try {
    await client.query(`BEGIN; ${transaction.first[name]}`);
    await work(client);
    await client.query(transaction.last[name]);
    client.release();
  } catch (error) {
    // Closes the connection, which rolls the transaction back.
    client.release(error);
    throw error;
  }
}

async function placeOrder(number, item) {
  await triumvir.transact(["orders", "stock"], async (transaction) => {
    await prepared(transaction, "orders", orders, async (client) => {
      await client.query("insert into placed_orders values ($1, $2)", [number, item]);
    });
    await prepared(transaction, "stock", stock, async (client) => {
      const taken = await client.query(
        "update items set in_stock = in_stock - 1 where name = $1 and in_stock > 0",
        [item],
      );
      if (taken.rowCount === 0) throw new Error(`${item} is out of stock`);
    });
  });
}

async function main() {
  const [number, item] = process.argv.slice(2);
  try {
    await placeOrder(Number(number), item);
  } finally {
    await Promise.all([orders.end(), stock.end()]);
  }
}

main();
