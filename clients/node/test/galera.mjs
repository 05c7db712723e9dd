// Local steps without XA: on a Galera cluster with one node, and in MariaDB with a binary log.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir, userInfo } from "node:os";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import mysql from "mysql2/promise";
import { guarded, Later, Refused } from "triumvir";
import { described, ignore, newClient, raise, serverFor, until } from "./helpers.mjs";
import { insert, isMysql } from "./server.mjs";

const GALERA = [
  "--wsrep-on", "--wsrep-provider=/usr/lib/galera/libgalera_smm.so", "--wsrep-cluster-address=gcomm://",
  "--wsrep-node-address=127.0.0.1", "--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:0;gcache.size=1M",
];

/** Returns two pools, with one connection each, for a database with the table `t`. */
async function startServer(test, options) {
  const directory = await mkdtemp(`${tmpdir()}/galera`);
  for (const name of ["mysql", "orders"]) await mkdir(`${directory}/${name}`);
  const socketPath = `${directory}/socket`;
  const flags = [
    "--no-defaults", `--datadir=${directory}`, `--socket=${socketPath}`, `--user=${userInfo().username}`,
    "--skip-networking", "--skip-grant-tables", "--innodb-log-file-size=8M", "--binlog-format=row", ...options,
  ];
  const server = spawn("mariadbd", flags, { env: { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` } });
  const [log, exit] = [text(server.stderr), once(server, "close")];
  const pools = [0, 1].map(() => mysql.createPool({ socketPath, user: "root", database: "orders", connectionLimit: 1 }));
  test.after(async () => {
    await Promise.allSettled(pools.map((pool) => pool.end()));
    server.kill("SIGKILL");
    await exit;
    await rm(directory, { recursive: true });
  });
  await until(async () => (server.exitCode ? assert.fail(await log) : pools[0].query("create table t (n int)").catch(ignore)));
  if (options === GALERA) await assert.rejects(pools[0].query("xa start 'a'"), { errno: 1235 });
  return pools;
}

test("local steps on Galera", { skip: !isMysql }, (test) => withoutXa(test, GALERA));
test("local steps with a binary log get no XA COMMIT", { skip: !isMysql }, (test) => withoutXa(test, ["--log-bin"]));

async function withoutXa(test, options) {
  const [server, [auditor, pool]] = [await serverFor(test), await startServer(test, options)];
  const count = async (n) => (await auditor.query(`select n from t where n = ${n}`))[0].length;
  const commit = (db) => db.query("execute immediate 'commit'");
  // A change of the schema aborts all transactions that use the table, as a write on another node does.
  const conflict = async (step) => step.failures || auditor.query("alter table t comment 'changed'");
  const twoMore = (db, step) => Promise.allSettled([db.query(insert(step.input)), db.query(insert(step.input))]);
  // What follows the step's first insert, and then its state, its rows and its failures.
  const cases = {
    success: [ignore, "done", 1, 0],
    refusal: [() => raise(new Refused("no")), "undone", 0, 0],
    cancel: [() => raise(new Later(3_600_000)), "undone", 0, 0],
    commit: [commit, "stuck", 1, 1],
    "commit and error": [(db) => commit(db).then(() => raise()), "stuck", 1, 1],
    "commit and refusal": [(db) => commit(db).then(() => raise(new Refused("no"))), "stuck", 1, 1],
    "change of the schema": [(db, step) => step.failures || db.query("create table late (n int)").catch(ignore), "done", 1, 1],
    "conflict at the end": [(_, step) => conflict(step), "done", 1, 1],
    "a statement queued behind a conflict": [(db, step) => conflict(step).then(() => twoMore(db, step)), "done", 3, 1],
  };
  const place = async (step, db) => {
    await db.query(insert(step.input));
    await cases[step.sagaKey][0](db, step);
  };
  const order = newClient({ databases: { orders: guarded(pool) } }).saga("order");
  server.work(order.local("place", "orders", place, { timeout: 60_000, pause: 1 }));
  for (const [n, [key, [, ...expected]]] of Object.entries(cases).entries()) {
    if (options !== GALERA && key.includes("conflict")) continue;
    await test.test(key, async () => {
      const saga = await order.start(key, n);
      if (key === "cancel") await server.advance(0).then(() => saga.cancel());
      const { state, stuck, failed } = await described(saga, (now) => /done|stuck/.test(now.state) || now.failures > 1);
      assert.deepEqual([state, await count(n), failed.length], expected, failed[0]?.error);
      if (stuck) assert.match(stuck, /may be committed.*cannot prevent/);
      assert.deepEqual((await pool.query("select @@autocommit as a, @@in_transaction as b"))[0], [{ a: 1, b: 0 }]);
    });
  }
  await test.test("a transaction that was left open is not committed", async () => {
    for (const sql of ["begin", insert(-1)]) await pool.query(sql);
    cases.next = cases.success;
    await described(await order.start("next", -2), ({ state, failures }) => state === "done" || failures > 1);
    assert.deepEqual([await count(-1), await count(-2)], [0, 1]);
  });
  assert.equal((await auditor.query("show global status like 'Com_xa_commit'"))[0][0].Value, "0");
}
