// What the tests of one-phase commits share.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { guarded, LIBRARIES } from "./libraries.mjs";
import { client, insert, isMysql, query, serve, triumvir } from "./shop.mjs";

export const ID = /^orders\/[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}$/;
/** That of pg or mysql2. */
export const [PLAIN] = Object.values(LIBRARIES);

export const write = (n) => (db) => db.query(insert(n));

/** A key from so many minutes ago. */
export function keyOf(minutes) {
  const head = (Date.now() - minutes * 60_000).toString(16).padStart(12, "0");
  return `${head.slice(0, 8)}-${head.slice(8)}-8${randomUUID().slice(15)}`;
}

/** A database that is closed when the test ends. */
export async function opened(test, name = "orders", library = PLAIN, user = "app") {
  const db = guarded(await library.open(name, user));
  test.after(() => library.close(db));
  return db;
}

/** A client with the setting, whose replica answers nothing. The test fails if the client asks it. */
export async function alone(test, databases, options) {
  const asked = [];
  const replica = await serve(test, ({ url, socket }) => (asked.push(url), socket.destroy()));
  test.after(() => assert.deepEqual(asked, []));
  return client({ databases, onePhase: true, replicas: [replica], ...options });
}

/** What the table says about an id. */
export async function marker(id) {
  const [row] = await query("orders", `select aborted from triumvir_commit where id = '${id.split("/")[1]}'`);
  return row && (row.aborted ? "aborted" : "committed");
}

export async function countMarkers(database = "orders") {
  const schema = isMysql ? `'${database}'` : "'public'";
  const exists = `select 1 from information_schema.tables where table_schema = ${schema} and table_name = 'triumvir_commit'`;
  if (!(await query(database, exists)).length) return 0;
  return Number((await query(database, "select count(*) as n from triumvir_commit"))[0].n);
}

/** Commits, and returns the id that the program sees afterwards. */
export async function committed(own, work, options) {
  return (await own.transact(async (t) => (await work(t), t), options)).id;
}

export async function assertInOnePhase(own, work) {
  const id = await committed(own, work);
  assert.match(id, ID);
  assert.equal(await marker(id), "committed");
  return id;
}

export async function assertThroughCluster(own, work, options) {
  const counts = () => Promise.all([countMarkers("orders"), countMarkers("stock")]);
  const before = await counts();
  const id = await committed(own, work, options);
  assert.doesNotMatch(id, /\//);
  assert.equal(await triumvir.abort(id), "committed");
  assert.deepEqual(await counts(), before);
}

/** PostgreSQL runs `code` during the COMMIT of each row in the table, until the test ends or calls the result. */
export async function atCommit(test, code) {
  await query(
    "orders",
    `create function at_one_phase() returns trigger language plpgsql as $$ begin ${code}; return null; end $$;
     create constraint trigger at_one_phase after insert on triumvir_commit initially deferred
       for each row execute function at_one_phase()`,
  );
  const drop = () => query("orders", "drop function if exists at_one_phase cascade");
  test.after(drop);
  return drop;
}
