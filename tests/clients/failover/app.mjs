// Runs a worker with local steps, and a transaction for each line `transaction|once|single|one-phase NAME` of its input.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const load = createRequire(new URL("../../../clients/node/package.json", import.meta.url));
const { AlreadyDone, guarded, Refused, Triumvir, Unknown } = load("triumvir");

const [kind] = process.argv.slice(2);
const isPostgres = process.env.DATABASE === "postgres";
const RETRIES = { timeout: 3000, pauseMax: 1000 };

function pool(database) {
  const settings = { host: "127.0.0.1", port: Number(process.env.DATABASE_PORT), user: "app", database };
  if (isPostgres) return guarded(new (load("pg").Pool)({ ...settings, max: 20 }));
  return guarded(load("mysql2/promise").createPool({ ...settings, connectionLimit: 20 }));
}

async function insert(db, name) {
  await db.query(`insert into effects values (${isPostgres ? "$1" : "?"})`, [name]);
}

function check(step) {
  if (step.input === false) throw new Refused("the input is false");
}

async function order(how, name) {
  try {
    await (how === "one-phase" ? direct : client).transact(async (t) => {
      await t.at("orders", (db) => insert(db, name), how === "once" ? { once: [kind, name] } : {});
      if (how !== "single" && how !== "one-phase") await t.at("stock", (db) => insert(db, name));
    });
    return "committed";
  } catch (error) {
    if (error instanceof AlreadyDone) return "already";
    console.error(name, error);
    return error instanceof Unknown ? "unknown" : "failed";
  }
}

const databases = { orders: pool("orders"), stock: pool("stock") };
const [client, direct] = [new Triumvir({ databases }), new Triumvir({ databases, onePhase: true })];
const undo = (step, db) => insert(db, `undo ${step.sagaKey}`);
client
  .saga(kind)
  .local("write", "orders", (step, db) => insert(db, step.sagaKey), { ...RETRIES, undo })
  .local("check", "orders", check, RETRIES)
  .work();

for await (const line of createInterface({ input: process.stdin })) {
  const [how, name] = line.split(" ");
  order(how, name).then((outcome) => console.log(`order ${name} ${outcome}`));
}
