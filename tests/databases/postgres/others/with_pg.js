"use strict";
// Prepares an order with pg (node-postgres): node with_pg.js NUMBER FIRST LAST

const { Client } = require("pg");

async function main() {
  const [number, first, last] = process.argv.slice(2);
  const orders = new Client({ database: "orders" });
  await orders.connect();
  await orders.query(`BEGIN; ${first}`);
  await orders.query("insert into placed_orders values ($1, 'book')", [number]);
  await orders.query(last);
  await orders.end();
}

main();
