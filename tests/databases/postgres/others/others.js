"use strict";
// Commits an order together with a key at another participant: node others.js NUMBER PARTICIPANT

const { Client } = require("pg");
const { Triumvir } = require("../../../released/helpers/triumvir");

const [number, participant] = process.argv.slice(2);

async function work({ prepare }) {
  const orders = new Client({ database: "orders" });
  await orders.connect();
  const insert = `insert into placed_orders values (${number}, 'book')`;
  await orders.query(`begin; ${insert}; ${prepare.orders}`);
  await orders.end();
}

const put = { key: number, value: "book" };
const others = [{ at: participant, operations: [{ put }] }];
new Triumvir().transact(["orders"], work, others);
