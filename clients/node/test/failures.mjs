// Processes that die or fall silent, foreign errors and foreign settings.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import {
  assertRows,
  behindGateway,
  client,
  cluster,
  gate,
  isMysql,
  nextNumber,
  query,
  raise,
  serve,
  setEnvironment,
  triumvir,
} from "./shop.mjs";
import { plain } from "./stacks.mjs";

const { databases } = plain;

test("the work of an application that is killed after PREPARE goes away", async (test) => {
  const [n, isPrepared] = [nextNumber(), gate()];
  const gateway = await behindGateway(test, (call, forward) =>
    call === "commit" ? (isPrepared.open(), gate()) : forward(),
  );
  const program = `import { Triumvir } from "triumvir";
    import { insert, newPool } from "./server.mjs";
    const client = new Triumvir({ replicas: "${gateway.cluster.replicas.all}", databases: { orders: newPool("orders"), stock: newPool("stock") } });
    await client.transact((t) => Promise.all(["orders", "stock"].map((name) => t.at(name, (db) => db.query(insert(${n}))))));`;
  const options = { cwd: new URL(".", import.meta.url), stdio: "inherit" };
  const application = spawn(process.execPath, ["--input-type=module", "--eval", program], options);
  const exit = once(application, "exit");
  await Promise.race([isPrepared, exit.then(() => assert.fail("it has ended too early"))]);
  application.kill("SIGKILL");
  await assertRows(n, []);
});

test("transactions and workers go past a stopped replica, whose requests stay open", async (test) => {
  // The kernel accepts its connections, as for any stopped process.
  const listen =
    'require("net").createServer().listen(0, "127.0.0.1", function () { console.log(String(this.address().port)) })';
  const stopped = spawn(process.execPath, ["--eval", listen]);
  const replicas = [`127.0.0.1:${Number((await once(stopped.stdout, "data"))[0])}`, ...cluster.replicas];
  stopped.kill("SIGSTOP");
  test.after(() => stopped.kill("SIGKILL"));
  const warnings = [];
  const [order, stop] = [plain.order(), new AbortController()];
  const fresh = () => client({ replicas, databases, logger: { warn: (line) => warnings.push(line) } });
  await order.commits(order.work, fresh());
  const worker = fresh()
    .saga("past")
    .step("one", () => 1)
    .work({ concurrency: 1, signal: stop.signal });
  assert.equal(await (await triumvir.saga("past").start(1)).wait(), "done");
  assert(!warnings.some((line) => line.includes(`asking another replica: ${replicas[0]}`)));
  stop.abort();
  stopped.kill("SIGKILL");
  await worker;
});

test("a reset of another socket is not retried", async (test) => {
  let charges = 0;
  const payments = await serve(test, ({ socket }) => (charges++, socket.resetAndDestroy()));
  await plain.order(() => fetch(`http://${payments}`, { method: "POST" })).fails(/fetch failed/);
  assert.equal(charges, 1);
});

test("a lock timeout is retried", async () => {
  const row = nextNumber();
  await query("orders", `insert into t values (${row})`);
  const [lock, holds, mayEnd] = [`select n from t where n = ${row} for update`, gate(), gate()];
  const holder = plain.client.transact((t) =>
    t.at("orders", (db) =>
      db
        .query(lock)
        .then(holds.open)
        .then(() => mayEnd),
    ),
  );
  await holds;
  const order = plain.order(async (db) => {
    if (order.calls > 1) return mayEnd.open();
    await db.query(isMysql ? "set innodb_lock_wait_timeout = 1" : "set local lock_timeout = 1");
    await db.query(lock);
  });
  await Promise.all([order.commits(), holder]);
});

test("the application's own REPLICAS and CREDENTIALS are ignored", async (test) => {
  const secret = '{"key":"made-up-secret"}';
  setEnvironment(test, { REPLICAS: "127.0.0.1:1", CREDENTIALS: secret, TRIUMVIR_REPLICAS: cluster.replicas.join() });
  await client({ replicas: undefined }).transact(() => 1);
});

test("a hook that fails does not skip the later ones", async () => {
  let calls = 0;
  await assert.rejects(
    triumvir.transact((t) => [() => raise(), () => calls++].forEach((hook) => t.onCommit(hook))),
    /is committed/,
  );
  assert.equal(calls, 1);
});
