// Rows of the outbox with a cluster that relays them, and a NATS server.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { guarded, outbox } from "triumvir";
import { LocalCluster } from "triumvir/testing";
import { url } from "./server.mjs";
import { client, ending, ignore, newPool, OutOfStock, query, raise, until, working } from "./shop.mjs";

const TEXT = "' \\ \" ? $1 <é> 😀 \0";
const KEY = "'ä/😀";

/** Starts a server with the stream and the subject `orders`, and returns its URL. */
async function startNats(closers) {
  const directory = await mkdtemp(join(tmpdir(), "nats-"));
  const flags = ["-js", "-sd", directory, "-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", directory];
  const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` };
  const server = spawn("nats-server", flags, { env, stdio: "ignore" });
  await once(server, "spawn");
  const exit = once(server, "exit");
  closers.push(() => (server.kill(), exit.then(() => rm(directory, { recursive: true }))));
  const file = join(directory, `nats-server_${server.pid}.ports`);
  let ports;
  await until(async () => (ports = await readFile(file, "utf8").then(JSON.parse).catch(ignore)));
  assert.ifError((await api(ports.nats[0], "CREATE", { name: "orders" })).error);
  return ports.nats[0];
}

/** Calls JetStream, and returns its answer. */
async function api(nats, call, request) {
  const [socket, body] = [connect(new URL(nats).port, "127.0.0.1"), JSON.stringify(request)];
  socket.write(`CONNECT {}\r\nSUB answer 1\r\nPUB $JS.API.STREAM.${call}.orders answer ${body.length}\r\n${body}\r\n`);
  for await (const line of createInterface({ input: socket })) {
    if (line.startsWith("{")) return (socket.destroy(), JSON.parse(line));
  }
  throw new Error("NATS has closed the connection");
}

async function messages(nats) {
  for (const all = []; ; ) {
    const { message } = await api(nats, "MSG.GET", { seq: all.length + 1 });
    if (!message) return all;
    all.push(Buffer.from(message.data, "base64").toString());
  }
}

test("the relay delivers each committed row once", async (test) => {
  const closers = [];
  test.after(async () => {
    for (const close of closers.reverse()) await close();
  });
  const nats = await startNats(closers);
  for (const verb of ["drop database if exists", "create database"]) await query("orders", `${verb} relayed`);
  const orders = guarded(newPool("relayed"));
  closers.push(() => orders.end());
  await orders.query(execFileSync("triumvir", ["outbox", "table", "postgres"], { encoding: "utf8" }));
  const outboxes = { orders: ["events", "saga.order"] };
  const cluster = await LocalCluster.start({ orders: url("relayed"), events: nats }, { outboxes });
  closers.push(cluster.stop);

  const publish = (db, data) => outbox(db).publish("events", { to: "orders", key: KEY, data });
  async function write(text, end) {
    const db = await orders.connect();
    try {
      await db.query("begin");
      await publish(db, text);
      await outbox(db).start("order", KEY, text);
      await outbox(db).signal("order", KEY, "paid", text);
      await outbox(db).signal("order", "new", "paid", text, { id: KEY, start: { input: 7 } });
      await db.query(end);
    } finally {
      db.release();
    }
  }
  await write("rolled back", "rollback");
  await write(TEXT, "commit");
  await until(async () => !(await orders.query("select from triumvir_outbox")).rowCount);

  async function ship(step, db) {
    await publish(db, step.failures ? "shipped" : "failed");
    if (!step.failures) raise(new OutOfStock("not yet"));
  }
  const own = client({ replicas: cluster.replicas, databases: { orders } });
  const order = own.saga("order").wait("paid").local("ship", "orders", ship, { timeout: 300_000, pause: 1 });
  closers.push(working(test, order));
  assert.equal(await ending(order.handle(KEY)), "done");
  const { input, results, failed } = await order.handle(KEY).describe();
  assert.deepEqual([input, results.paid], [TEXT, TEXT]);
  assert.match(failed[0].error, /not yet/);
  assert.equal(await ending(order.handle("new")), "done");
  assert.equal((await order.handle("new").describe()).input, 7);

  await publish(orders, "last");
  await until(async () => (await messages(nats)).includes("last"));
  assert.deepEqual(await messages(nats), [TEXT, "shipped", "shipped", "last"]);
});
