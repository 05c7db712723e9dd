"use strict";
// Sends PREPARE TRANSACTION without BEGIN: node autocommit.js NUMBER

const assert = require("node:assert");
const { Client } = require("pg");

async function main() {
  const orders = new Client({ database: "orders" });
  await orders.connect();
  await orders.query("insert into placed_orders values ($1, 'trap')", [process.argv[2]]);
  const result = await orders.query("PREPARE TRANSACTION 'trap/node'");
  assert.equal(result.command, "ROLLBACK");
  await orders.end();
}

main();
