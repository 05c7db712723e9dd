// The tables and the cluster that all tests share.

import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { after } from "node:test";
import { setTimeout } from "node:timers/promises";
import { LocalCluster } from "triumvir/testing";
import { newClient, serve, until } from "./helpers.mjs";
import { DATABASES, insert, isMysql, newPool, rowsOf, settings, url } from "./server.mjs";

export * from "./helpers.mjs";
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

export const client = (options) => newClient({ replicas: cluster.replicas, ...options });
export const triumvir = client();

const GALERA = "show variables where variable_name = 'wsrep_on' and value = 'ON'";
export const canCarry = !process.env.WITHHOLD_OFFERS && isMariadb && !(await query("orders", GALERA)).length;

/** Waits until votes can be carried. A new cluster makes its first offers after some seconds. */
export async function offered() {
  const body = JSON.stringify({ participants: DATABASES });
  const request = { method: "POST", headers: { "content-type": "application/json" }, body };
  for (const replica of canCarry ? cluster.replicas : []) {
    await until(async () => {
      const { participants } = await (await fetch(`http://${replica}/v1/transactions?carries=true`, request)).json();
      return participants?.every(({ carried }) => carried) || setTimeout(50);
    });
  }
}

let last = 0;
/** Each test writes its own rows: one with this number, and perhaps one with the next. */
export const nextNumber = () => (last += 2);

/** Waits until nothing is prepared, and then compares the rows of a test. */
export async function assertRows(n, orders, stock = orders) {
  await until(async () => !(await query("orders", isMysql ? "xa recover" : "select from pg_prepared_xacts")).length);
  const select = `select n from t where n in (${n}, ${n + 1}) order by n`;
  const found = await Promise.all(DATABASES.map(async (name) => (await query(name, select)).map((row) => row.n)));
  assert.deepEqual(found, [orders, stock]);
}

/** A client behind a gateway. `change` gets the last word of the path, and returns a status and a document. */
export async function behindGateway(test, change, options) {
  let hasEnded = false;
  test.after(() => (hasEnded = true));
  const address = await serve(test, async (request, response) => {
    const body = await text(request);
    const sent = { method: request.method, headers: { "content-type": "application/json" }, body: body || undefined };
    const forward = async () => {
      const answer = await fetch(`http://${cluster.replicas[0]}${request.url}`, sent);
      const document = await answer.json();
      return document.retry === "same-request" ? setTimeout(50).then(forward) : [answer.status, document];
    };
    try {
      const [status, document] = await change(request.url.split("/").at(-1), forward, request, body);
      response.writeHead(status).end(JSON.stringify(document));
    } catch (error) {
      // A worker's last claim can outlast its test, and the cluster.
      if (!hasEnded) throw error;
    }
  });
  return client({ replicas: [address], ...options });
}
