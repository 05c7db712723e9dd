// Local steps at a database that has the name of a participant.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { createPool } from "mysql2/promise";
import { guarded, LIBRARIES } from "./libraries.mjs";
import {
  assertRows, behindGateway, described, ending, insert, isMysql, nextNumber, query, settings, workersStopped, working,
} from "./shop.mjs";

const ONCE = { timeout: 300_000, pause: 300_000 };

describe("a local step checks its database", () => {
  const opened = [];
  after(() => workersStopped().then(() => Promise.all(opened.map((close) => close()))));

  /** Runs a worker whose database `name` leads to `orders`. `asked` gets its questions about participants. */
  async function sagaAt(test, library, name, asked = [], answer = (_, forward) => forward()) {
    const database = guarded(await library.open("orders", "app"));
    opened.push(() => library.close(database));
    const note = (call, forward, _, body) => (call.startsWith("transactions") && asked.push(body), answer(call, forward));
    const client = await behindGateway(test, note, { databases: { [name]: database } });
    const write = async (step, db) => void (await library.write(db, step.input));
    const saga = client.saga(`namesake-${nextNumber()}`).local("write", name, write, ONCE);
    working(test, saga);
    return saga;
  }

  for (const [title, library] of Object.entries(LIBRARIES)) {
    test(`${title} works only in the participant's database`, async (test) => {
      const [n, wrong] = [nextNumber(), await sagaAt(test, library, "stock")];
      const { error, state } = await described(await wrong.start(1, n), (saga) => saga.error || saga.state === "done");
      assert.match(error ?? state, /leads to another database/);
      await assertRows(n, []);
      assert.equal(await ending((await sagaAt(test, library, "orders")).start(1, n)), "done");
      await assertRows(n, [n], []);
    });
  }

  test("a database may merely share the name unless the cluster checks", async (test) => {
    async function unchecked(_, forward) {
      const [status, document] = await forward();
      for (const one of document.participants ?? []) delete one.identity?.local;
      return [status, document];
    }
    const [n, saga] = [nextNumber(), await sagaAt(test, Object.values(LIBRARIES)[0], "stock", [], unchecked)];
    assert.equal(await ending(saga.start(1, n)), "done");
    await assertRows(n, [n], []);
  });

  test("only a local step needs no right on triumvir_branch", { skip: !isMysql }, async (test) => {
    const creating = await sagaAt(test, Object.values(LIBRARIES)[0], "orders");
    assert.equal(await ending(creating.start(1, nextNumber())), "done");
    for (const rights of ["insert on t", "select, insert, delete on triumvir_step"]) {
      await query("orders", `grant ${rights} to narrow`);
      test.after(() => query("orders", `revoke ${rights} from narrow`));
    }
    // The steps and the transaction get the same connection.
    const pool = createPool({ ...settings("orders", "narrow"), connectionLimit: 1 });
    opened.push(() => pool.end());
    async function stepAt(name) {
      const [n, client] = [nextNumber(), await behindGateway(test, (_, forward) => forward(), { databases: { [name]: pool } })];
      const write = async (_, db) => void (await db.query(insert(n)));
      const saga = client.saga(`namesake-${n}`).local("write", name, write, ONCE);
      working(test, saga);
      const { error, state } = await described(await saga.start(1), (saga) => saga.error || saga.state === "done");
      await assertRows(n, error ? [] : [n], []);
      return { client, outcome: error ?? state };
    }
    const { client, outcome } = await stepAt("orders");
    assert.equal(outcome, "done");
    const work = (transaction) => transaction.at("orders", () => assert.fail("the connection has passed"));
    await assert.rejects(client.transact(work), /the server hides the table/);
    assert.match((await stepAt("stock")).outcome, /leads to another database/);
  });

  for (const name of ["orders", "keys", "nobody"]) {
    test(`the steps at ${name} share their questions to the cluster`, async (test) => {
      const [asked, keys] = [[], [1, 2, 3, 4, 5, 6]];
      const saga = await sagaAt(test, Object.values(LIBRARIES)[0], name, asked);
      for (const key of keys) assert.equal(await ending(saga.start(key, nextNumber())), "done");
      assert(asked.length < keys.length, String(asked));
    });
  }
});
