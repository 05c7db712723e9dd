// `triumvir dev` has a fixed `orphan_after`, so this test has a replica and a database of its own. It is for PostgreSQL.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { guarded } from "triumvir";
import { url } from "./server.mjs";
import { client, ending, insert, newPool, query, until, working } from "./shop.mjs";

async function freeAddresses() {
  const servers = [1, 2].map(() => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  return servers.map((server) => [`127.0.0.1:${server.address().port}`, server.close()][0]);
}

test("a step whose work is prepared, and which then outlasts `orphan_after`, commits", async (test) => {
  const name = `patient_${process.pid}`;
  await query("orders", `create database ${name}`);
  const [pool, data, [grpc, http]] = [
    guarded(newPool(name)),
    await mkdtemp(join(tmpdir(), "triumvir-")),
    await freeAddresses(),
  ];
  await pool.query("create table t (n int)");
  const args = ["--replica=1", `--initial-cluster=1=${grpc}`, `--http-listen=${http}`, `--data=${data}/replica`];
  // A server refuses variables that it does not know.
  const usual = Object.fromEntries(Object.entries(process.env).filter(([key]) => !key.startsWith("TRIUMVIR_")));
  const env = { ...usual, TRIUMVIR_DATABASE_SLOW: url(name), TRIUMVIR_ADAPTERS_ORPHAN_AFTER: "1s" };
  const patience = ["--vote-timeout=1m", "--away-after=1m", "--applied-wait=1m"];
  const replica = spawn("triumvir", ["server", ...args, ...patience], { env, stdio: "ignore" });
  const exit = once(replica, "exit");
  test.after(
    () => (replica.kill("SIGKILL"), exit.then(() => Promise.all([pool.end(), rm(data, { recursive: true })]))),
  );

  const own = client({ replicas: [http], databases: { slow: pool } });
  const write = (t, n) => t.at("slow", (db) => db.query(insert(n)));
  await until(() => (assert.equal(replica.exitCode, null), own.begin((t) => write(t, 0)).catch(() => false)));
  const slow = async (step) => {
    step.add("slow", { prepared: true });
    await own.independent(() => write(own.join(step.id), 1));
    // Work that is prepared later, and belongs to no step, is rolled back meanwhile.
    const id = await own.independent(() => own.transact((t) => t.id));
    await own.independent(() => write(own.join(id), 2));
    const isPrepared = () => query("orders", `select from pg_prepared_xacts where gid like '%${id}%'`);
    await until(async () => !(await own.independent(isPrepared)).length);
  };
  const saga = own.saga("patient").step("write", slow, { timeout: 300_000, attempts: 1 });
  const stop = working(test, saga, { concurrency: 1 });
  assert.equal(await ending(saga.start(1)), "done");
  await stop();
  await until(async () => !(await query("orders", `select from pg_prepared_xacts where database = '${name}'`)).length);
  assert.deepEqual((await pool.query("select n from t where n > 0")).rows, [{ n: 1 }]);
});
