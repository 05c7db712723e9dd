// Callers that enter two databases in both orders make progress.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { drizzle } from "drizzle-orm/node-postgres";
import { Kysely, PostgresDialect, sql } from "kysely";
import pg from "pg";
import { Conflict, guarded } from "triumvir";
import * as shop from "./shop.mjs";

const { assertRows, client, DATABASES, gate, ignore, insert, isMysql, newPool, nextNumber, query, raise, until } = shop;
const inOrder = (i) => (i % 2 ? DATABASES.toReversed() : DATABASES);

function pools(test, open) {
  const all = DATABASES.map((name) => [name, guarded(open(name))]);
  test.after(() => Promise.all(all.map(([, pool]) => pool.end())));
  return Object.fromEntries(all);
}

/** Returns a function that resolves when it has been called so many times. */
function meeting(count) {
  const met = gate();
  return () => (--count || met.open(), met);
}

/** Returns pools behind a PgBouncer that has three connections for each database. */
async function behindPooler(test) {
  const [host, { PGHOST, PGPORT, PGUSER }] = [await mkdtemp(`${tmpdir()}/pooler`), process.env];
  const settings = [
    `[databases]\n* = host=${PGHOST} port=${PGPORT} user=${PGUSER}`,
    `[pgbouncer]\nunix_socket_dir = ${host}\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 3\n`,
  ];
  await chmod(host, 0o777);
  await writeFile(`${host}/ini`, settings.join("\n"));
  const user = process.getuid() ? [] : ["--user", "nobody"];
  const pooler = spawn("/usr/sbin/pgbouncer", [...user, `${host}/ini`], { stdio: "ignore" });
  const exit = once(pooler, "exit");
  test.after(() => (pooler.kill("SIGKILL"), exit.then(() => rm(host, { recursive: true }))));
  const databases = pools(test, (database) => new pg.Pool({ host, port: 6432, database }));
  await until(() => databases.orders.query("select").catch(ignore));
  return databases;
}

// The package cannot close a connection of Kysely, and Drizzle sends the first statement itself.
const FORMS = {
  "registered pools": {},
  Kysely: { above: (pool) => new Kysely({ dialect: new PostgresDialect({ pool }) }), run: (db, text) => sql.raw(text).execute(db) },
  Drizzle: { above: (client) => drizzle({ client }), run: (db, text) => db.execute(text) },
};

for (const form of isMysql ? [] : Object.keys(FORMS)) {
  const { above = (pool) => pool, run = (db, text) => db.query(text) } = FORMS[form];
  test(`eight callers get through a small PgBouncer, with ${form}`, { timeout: 110_000 }, async (test) => {
    const [databases, allTaken] = [await behindPooler(test), meeting(6)];
    const own = client({ databases: { orders: above(databases.orders), stock: above(databases.stock) } });
    async function order(_, i) {
      const [n, [first, second]] = [nextNumber(), inOrder(i)];
      const write = (db) => run(db, insert(n));
      await own.transact((t) => t.at(first, (db) => write(db).then(allTaken).then(() => t.at(second, write))));
      return n;
    }
    for (const n of await Promise.all(Array.from({ length: 8 }, order))) await assertRows(n, [n]);
  });
}

test("the wait for the first database ends with the patience", { timeout: 90_000 }, async (test) => {
  const databases = pools(test, (name) => newPool(name, undefined, 1));
  const taken = await (isMysql ? databases.orders.getConnection() : databases.orders.connect());
  const enter = (patience) => client({ databases, patience }).transact((t) => t.at("orders", ignore));
  await assert.rejects(enter(3000), Conflict).finally(() => taken.release());
  await enter(60_000);
});

/** Each database has one row. The first transfers in the two directions deadlock. */
async function bank(test) {
  for (const name of DATABASES) {
    await query(name, "drop table if exists account");
    await query(name, "create table account as select 0 as balance");
  }
  const [own, bothLocked] = [client({ databases: pools(test, (name) => newPool(name, undefined, 24)) }), meeting(2)];
  const add = (t, name, amount) =>
    t.at(name, (db) => db.query(`update account set balance = balance + ${amount}`).then(() => setTimeout(20)));
  const transfer = (t, i) => add(t, inOrder(i)[0], -i).then(bothLocked).then(() => add(t, inOrder(i)[1], i));
  async function allCommit(count, run) {
    const ends = await Promise.allSettled(Array.from({ length: count }, (_, i) => run(i)));
    assert.deepEqual(ends.flatMap(({ reason }) => reason?.message ?? []), []);
    const balance = async (name) => (await query(name, "select balance from account for update"))[0].balance;
    assert.deepEqual(await Promise.all(DATABASES.map(balance)), [count / 2, -count / 2]);
  }
  return { own, transfer, allCommit };
}

test("24 transfers between two rows in both directions all succeed", async (test) => {
  const { own, transfer, allCommit } = await bank(test);
  await allCommit(24, (i) => own.transact((t) => transfer(t, i)));
});

test("steady transfers recover from a collision", async (test) => {
  const { own, transfer, allCommit } = await bank(test);
  const all = [];
  // The load outlasts the first 24 transfers, so they cannot just wait for its end.
  for (let i = 0, early = { ended: 0 }; i < 64 || early.ended < 24 || i % 2; i++) {
    all.push(own.transact((t) => transfer(t, i)));
    all[i].catch(ignore).then(() => i < 24 && early.ended++);
    if (i >= 3) await setTimeout(500);
  }
  await allCommit(all.length, (i) => all[i]);
});

test("24 transfers as steps of sagas all succeed", async (test) => {
  const { own, transfer, allCommit } = await bank(test);
  const saga = own.saga("crossed").step("transfer", (step) => transfer(step, step.input), { attempts: 5 });
  shop.working(test, saga, { concurrency: 24 });
  await allCommit(24, (i) => shop.ending(saga.start(i, i)));
});

/** A client whose requests for turns get `answer()`. `blocked` times out at orders, after it has entered stock. */
async function withTurns(test, answer) {
  const asked = [];
  const change = async (id, forward, { method, url }, body) => {
    if (!url.startsWith("/v1/turns/") || method !== "PUT") return forward();
    asked.push({ id, ...JSON.parse(body) });
    return [200, { leader: true, ...(await answer()) }];
  };
  const timeOut = isMysql ? "signal sqlstate 'HY000' set mysql_errno = 1205" : "do $$begin raise sqlstate '53300'; end$$";
  const blocked = (t) => t.at("orders", (db) => t.at("stock", ignore).then(() => db.query(timeOut)));
  return { asked, blocked, own: await shop.behindGateway(test, change, { databases: shop.auditors }) };
}

test("a turn keeps its place, each report is sent once, and only jammed work waits", async (test) => {
  const answers = [{ queued: true }, { granted: true }, { jammed_millis: 600_000 }, { jammed_millis: 0 }];
  const { asked, blocked, own } = await withTurns(test, () => answers.shift());
  const run = (failures) => own.transact((t) => failures-- && blocked(t));
  await run(2);
  await own.transact(() => own.independent(() => run(1)));
  const report = (in_turn) => ({ entered: ["stock", "orders"], in_turn });
  assert.deepEqual(asked.map(({ blocked }) => blocked), [report(false), undefined, report(true)]);
  assert.deepEqual(asked.map(({ id }) => id === asked[0].id), [true, true, false]);
  await run(0).then(() => run(0));
  assert.equal(asked.length, 4);
});

test("a worker's stop ends the wait for a turn", async (test) => {
  const { asked, blocked, own } = await withTurns(test, () => setTimeout(20, { queued: true }));
  const saga = own.saga("queued").step("one", (step) => step.failures || blocked(step), { timeout: 300_000 });
  const [stop, started] = [shop.working(test, saga), await saga.start(1)];
  await until(() => asked.length > 1);
  // The second attempt has twice the time.
  assert(asked[0].blocked && asked[0].wait_millis <= 300_000);
  assert.deepEqual(await Promise.all([stop(), shop.ending(started)]), [undefined, "done"]);
});

test("a step that misses its turn in a jam does not run", async (test) => {
  const answer = () => setTimeout(100, asked.at(-1).id === asked[0].id ? { queued: true, jammed_millis: 600_000 } : { granted: true });
  const [{ asked, blocked, own }, runs] = [await withTurns(test, answer), []];
  const saga = own.saga("missed").step("one", (step) => runs.push(step.failures) > 1 || blocked(step), { timeout: 10_000 });
  shop.working(test, saga);
  assert.equal(await shop.ending(saga.start(1)), "done");
  assert.deepEqual(runs, [0, 2]);
});

test("each retry after a lock timeout asks for a turn, ends it, and goes on without one", async (test) => {
  const turns = { PUT: [], DELETE: [] };
  const refusing = (id, forward, { method, url }) => {
    if (!url.startsWith("/v1/turns/")) return forward();
    turns[method].push(id);
    return [404, { retry: "no", code: "TV0012", detail: `${url} does not exist` }];
  };
  const own = await shop.behindGateway(test, refusing, { databases: shop.auditors });
  const errors = [new Conflict("other"), { code: "55P03", severity: "ERROR" }, new Conflict("other")];
  await own.transact(() => errors.length && raise(errors.shift()));
  await until(() => turns.DELETE.length === 2);
  assert.deepEqual(turns.DELETE.sort(), [...new Set(turns.PUT)].sort());
});
