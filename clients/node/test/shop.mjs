// The tables and the cluster that all tests share.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Triumvir } from "triumvir";
import { LocalCluster } from "triumvir/testing";
import { DATABASES, insert, isMysql, newPool, rowsOf, settings, url } from "./server.mjs";

export { DATABASES, insert, isMysql, newPool, rowsOf, settings };

export const auditors = { orders: newPool("orders", "app"), stock: newPool("stock", "app") };
export const query = async (database, sql) => rowsOf(await auditors[database].query(sql));

for (const database of DATABASES) {
  await query(database, "drop table if exists t, late, exact, triumvir_received, placed_orders, items, book, author");
  await query(database, "create table t (n int primary key)");
}
if (!isMysql) await query("orders", "create table late (n int unique deferrable initially deferred)");
export const isMariadb = /MariaDB/.test((await query("orders", "select version() as v"))[0].v);

// They elect their leaders at the same time. The other one is stopped by its test.
export const [cluster, otherCluster] = await Promise.all([
  LocalCluster.start({ orders: url("orders"), stock: url("stock"), keys: "kv" }),
  LocalCluster.start({ keys: "kv" }),
]);
after(() => Promise.all([cluster.stop(), otherCluster.stop(), auditors.orders.end(), auditors.stock.end()]));

export const warnings = [];
const logger = { warn: (message) => warnings.push(message) };
export const client = (options) => new Triumvir({ replicas: cluster.replicas, logger, ...options });
export const triumvir = client();

let last = 0;
/** Each test writes its own rows: one with this number, and perhaps one with the next. */
export const nextNumber = () => (last += 2);
export const mistake = (message) => ({ name: "NotPrepared", message });
/** Libraries wrap the errors of drivers. */
export const saying = (pattern) => (error) =>
  pattern.test(`${error.message} ${(error.cause ?? error.original)?.message}`);
export const ignore = () => {};
export const nest = (levels, value = 1) => (levels ? [nest(levels - 1, value)] : value);
export class OutOfStock extends Error {}

export function raise(error = new OutOfStock()) {
  throw error;
}

/** A promise with the method `open`, which resolves it. */
export function gate() {
  let open;
  const promise = new Promise((resolve) => (open = resolve));
  return Object.assign(promise, { open });
}

export async function until(probe) {
  const end = performance.now() + 90_000;
  while (!(await probe())) {
    assert(performance.now() < end, `this does not happen: ${probe}`);
    await setTimeout(5);
  }
}

/** Waits until nothing is prepared, and then compares the rows of a test. */
export async function assertRows(n, orders, stock = orders) {
  await until(async () => !(await query("orders", isMysql ? "xa recover" : "select from pg_prepared_xacts")).length);
  const select = `select n from t where n in (${n}, ${n + 1}) order by n`;
  const found = await Promise.all(DATABASES.map(async (name) => (await query(name, select)).map((row) => row.n)));
  assert.deepEqual(found, [orders, stock]);
}

const workers = [];

/** Runs a worker until the test ends. Returns the function that stops it sooner. A busy machine ends no lease. */
export function working(test, saga, options) {
  const controller = new AbortController();
  const worker = saga.work({ concurrency: 2, lease: 60_000, ...options, signal: controller.signal });
  workers.push(worker);
  // Its last claim takes up to a second, for which the next test need not wait.
  test.after(() => controller.abort());
  return () => (controller.abort(), worker);
}

export const workersStopped = () => Promise.all(workers);
export const ending = async (saga) => (await saga).wait({ signal: AbortSignal.timeout(90_000) });

/** The first description of a saga that `fits`. */
export async function described(saga, fits) {
  let found;
  await until(async () => fits((found = await saga.describe())) || setTimeout(50));
  return found;
}

/** Starts an HTTP server for one test, and returns its address. */
export async function serve(test, handle) {
  const server = createServer(handle).listen(0, "127.0.0.1");
  server.keepAliveTimeout = 0;
  await once(server, "listening");
  test.after(() => server.close().closeAllConnections());
  return `127.0.0.1:${server.address().port}`;
}

/** A client behind a gateway. `change` gets the last word of the path, and returns a status and a document. */
export async function behindGateway(test, change, options) {
  const address = await serve(test, async (request, response) => {
    const sent = { method: request.method, headers: { "content-type": "application/json" }, body: await text(request) };
    const forward = async () => {
      const answer = await fetch(`http://${cluster.replicas[0]}${request.url}`, sent);
      const document = await answer.json();
      return document.retry === "same-request" ? setTimeout(50).then(forward) : [answer.status, document];
    };
    const [status, document] = await change(request.url.split("/").at(-1), forward, request, sent.body);
    response.writeHead(status).end(JSON.stringify(document));
  });
  return client({ replicas: [address], ...options });
}
