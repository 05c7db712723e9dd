// The work of databases.rs through the package for Node.js. For each line of its input, it works for a second, and
// prints the number of commits.
// Argument: CLIENTS

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const load = createRequire(new URL("../../clients/node/package.json", import.meta.url));
const { Pool } = load("pg");
const { guarded, Triumvir } = load("triumvir");

const clients = Number(process.argv[2]);
const [orders, stock] = ["orders", "stock"].map((database) =>
  guarded(new Pool({ database, max: clients })),
);
const triumvir = new Triumvir({ databases: { orders, stock } });

/** Counts the orders that end in time. */
async function client(number, end) {
  const insert = (db) => db.query({ name: "insert", text: "insert into work values ($1)", values: [number] });
  for (let committed = 0; ; committed++) {
    await triumvir.transact((t) => Promise.all([t.at("orders", insert), t.at("stock", insert)]));
    if (performance.now() > end) return committed;
  }
}

createInterface(process.stdin)
  .on("line", async () => {
    const end = performance.now() + 1000;
    const counts = await Promise.all(Array.from({ length: clients }, (_, number) => client(number, end)));
    console.log(String(counts.reduce((sum, count) => sum + count)));
  })
  .on("close", () => Promise.all([orders.end(), stock.end()]));
