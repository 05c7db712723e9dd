"use strict";
// Sends PREPARE TRANSACTION without BEGIN: node autocommit.js NUMBER

const assert = require("node:assert");
const { Client } = require("pg");
const { checkPrepared } = require("../../../released/helpers/triumvir");

async function main() {
  const orders = new Client({ database: "orders" });
  await orders.connect();
  await orders.query("insert into placed_orders values ($1, 'trap')", [process.argv[2]]);
  const result = await orders.query("PREPARE TRANSACTION 'trap/node'");
  assert.throws(() => checkPrepared(result), /ROLLBACK/);
  await orders.end();
}

main();
