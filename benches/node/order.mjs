// The work of databases.rs through the package for Node.js. Prints the transactions per second.
// Arguments: CLIENTS WARMUP_SECONDS SECONDS

import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";

const load = createRequire(new URL("../../clients/node/package.json", import.meta.url));
const { Pool } = load("pg");
const { managed, Triumvir } = load("triumvir");

const [clients, warmup, seconds] = process.argv.slice(2).map(Number);
const [orders, stock] = ["orders", "stock"].map((database) => managed(new Pool({ database, max: clients })));
const triumvir = new Triumvir();
let committed = 0;
let isOver = false;

async function client(number) {
  const insert = (db) => db.query({ name: "insert", text: "insert into work values ($1)", values: [number] });
  while (!isOver) {
    await triumvir.transact((t) => Promise.all([t.at("orders", orders, insert), t.at("stock", stock, insert)]));
    committed++;
  }
}

const running = Array.from({ length: clients }, (_, number) => client(number));
await setTimeout(warmup * 1000);
const [before, start] = [committed, performance.now()];
await setTimeout(seconds * 1000);
const rate = ((committed - before) * 1000) / (performance.now() - start);
isOver = true;
await Promise.all(running);
await Promise.all([orders.end(), stock.end()]);
console.log(rate.toFixed(1));
