// Local steps at a database that has the name of a participant.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { guarded, LIBRARIES } from "./libraries.mjs";
import { assertRows, behindGateway, described, ending, nextNumber, workersStopped, working } from "./shop.mjs";

const ONCE = { timeout: 300_000, pause: 300_000 };

describe("a local step checks its database", () => {
  const opened = [];
  after(() => workersStopped().then(() => Promise.all(opened.map((close) => close()))));

  /** Runs a worker whose database `name` leads to `orders`. `asked` gets its questions about participants. */
  async function sagaAt(test, library, name, asked = []) {
    const database = guarded(await library.open("orders", "app"));
    opened.push(() => library.close(database));
    const note = (call, forward, _, body) => (call.startsWith("transactions") && asked.push(body), forward());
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

  for (const name of ["orders", "keys", "nobody"]) {
    test(`the steps at ${name} share their questions to the cluster`, async (test) => {
      const [asked, keys] = [[], [1, 2, 3, 4, 5, 6]];
      const saga = await sagaAt(test, Object.values(LIBRARIES)[0], name, asked);
      for (const key of keys) assert.equal(await ending(saga.start(key, nextNumber())), "done");
      assert(asked.length < keys.length, String(asked));
    });
  }
});
