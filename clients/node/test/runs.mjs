// Runs of local steps. On a busy machine, a run may end after any step. So these tests repeat a saga until it takes the
// way that they are about. Each of those sagas must end as it should.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Later, Refused } from "triumvir";
import { guarded, LIBRARIES } from "./libraries.mjs";
import * as shop from "./shop.mjs";

const { behindGateway, client, described, ending, gate, ignore, insert, nextNumber, query, raise, until, working } = shop;
const STEPS = ["a", "b", "c"];
const PATIENT = { timeout: 300_000, pause: 1 };

/** The steps a, b and c. Each writes its row of the input, calls `then`, and returns one more than the step before. */
function chain(owner, then = ignore, options = PATIENT, write = (db, n) => db.query(insert(n))) {
  const saga = owner.saga(`run-${nextNumber()}`);
  /** By saga, the step and the attempt's id for each call of a function. */
  const calls = new Map();
  for (const [at, name] of STEPS.entries()) {
    const run = async (step, db) => {
      calls.get(step.saga).push([name, step.id]);
      await write(db, step.input[at]);
      await then(step, name);
      return at ? step.resultOf(STEPS[at - 1]) + 1 : 1;
    };
    const undo = (step, db) => db.query(`delete from t where n = ${step.input[at]}`);
    saga.local(name, "own", run, { ...options, ...(name === "c" ? { pivot: true } : { undo }) });
  }
  async function start() {
    const [rows, seen] = [STEPS.map(nextNumber), []];
    calls.set(`${saga.kind}/${rows[0]}`, seen);
    const handle = await saga.start(rows[0], rows);
    /** The steps that the first attempt has begun. */
    const firstRun = () => seen.filter(([, id]) => id === seen[0][1]).map(([name]) => name).join("");
    async function ends(state, written) {
      assert.equal(await ending(handle), state);
      const found = await query("orders", `select n from t where n in (${rows}) order by n`);
      assert.deepEqual(found.map(({ n }) => n), rows.slice(0, written));
      return handle.describe();
    }
    return { handle, seen, firstRun, ends };
  }
  return { saga, start };
}

describe("runs of local steps", () => {
  const own = guarded(shop.newPool("orders", "app"));
  const databases = { own };
  const local = client({ databases });
  const opened = [() => own.end()];
  after(() => shop.workersStopped().then(() => Promise.all(opened.map((close) => close()))));

  for (const [name, library] of Object.entries(LIBRARIES)) {
    test(`one attempt does three steps with ${name}`, async (test) => {
      const own = guarded(await library.open("orders", "app"));
      opened.push(() => library.close(own));
      const { saga, start } = chain(client({ databases: { own } }), ignore, PATIENT, library.write);
      working(test, saga);
      await until(async () => {
        const { ends, firstRun } = await start();
        const { results, failed } = await ends("done", 3);
        assert.deepEqual([results, failed], [{ a: 1, b: 2, c: 3 }, []]);
        return firstRun() === "abc";
      });
    });
  }

  test("no step has the XA id of its attempt", { skip: !shop.isMysql }, async (test) => {
    const other = await shop.auditors.orders.getConnection();
    test.after(() => other.release());
    const errors = [];
    // The server refuses to start an id that is in use.
    const { saga, start } = chain(local, async ({ id }) => {
      for (const verb of ["START", "END", "ROLLBACK"]) {
        await other.query(`XA ${verb} '${id}','own',1414943281`).catch(({ message }) => errors.push(message));
      }
    });
    working(test, saga);
    await (await start()).ends("done", 3);
    assert.deepEqual(errors, []);
  });

  const once = (error) => (step) => step.failures || step.progress || raise(error);
  const ENDS = {
    "a refusal": [() => raise(new Refused("no")), "undone", 0, []],
    "a choice": [(step) => step.end(), "done", 2, []],
    "a hook": [(step) => step.onCommit(ignore), "done", 3, []],
    "a failure": [once(new Error("no")), "done", 3, ["b"]],
    "`Later`": [once(new Later(1, { progress: true })), "done", 3, []],
  };
  for (const [name, [atB, state, written, failures]] of Object.entries(ENDS)) {
    test(`${name} at the second step ends the run`, async (test) => {
      const { saga, start } = chain(local, (step, name) => name === "b" && atB(step));
      working(test, saga);
      await until(async () => {
        const { ends, firstRun } = await start();
        const { results, failed } = await ends(state, written);
        assert.deepEqual([results.a, failed.map(({ step }) => step)], [1, failures]);
        assert.notEqual(firstRun(), "abc");
        return firstRun() === "ab";
      });
    });
  }

  test("a later step sees values as the cluster has them, whatever an earlier one has changed", async (test) => {
    const [ids, views] = [[], []];
    const result = { z: new Date(0), big: 2n ** 64n, list: [{ y: 1, x: undefined, w: 2 ** 60 }] };
    const look = (step) => {
      ids.push(step.id);
      views.push(JSON.stringify([step.input, step.resultOf("a"), step.resultOf("c", "none"), step.visit]));
      step.input.n++;
      step.resultOf("a").list.pop();
    };
    const saga = local.saga("run-values").local("a", "own", (step) => (ids.push(step.id), step.input.n++, result), PATIENT);
    working(test, saga.local("b", "own", look, PATIENT).local("c", "own", look, PATIENT));
    await until(async () => {
      const handle = await saga.start(nextNumber(), { n: 1 });
      assert.equal(await ending(handle), "done");
      const expected = JSON.stringify([{ n: 1 }, (await handle.describe()).results.a, "none", 1]);
      assert.deepEqual(views.splice(0), [expected, expected]);
      return new Set(ids.splice(0)).size === 1;
    });
  });

  test("a slow step is seen, keeps its lease, and is cancelled", async (test) => {
    let held;
    let renewed = [];
    const change = (last, forward, _, body) => (last === "renew" && renewed.push(...JSON.parse(body).attempts), forward());
    const { saga, start } = chain(await behindGateway(test, change, { databases }), (_, name) => name === "b" && held);
    working(test, saga);
    await until(async () => {
      held = gate();
      const { handle, seen, ends, firstRun } = await start();
      await described(handle, ({ step, reached }) => seen.length === 2 && step === "b" && !reached.length);
      renewed = [];
      await until(() => renewed.includes(seen[1][1]));
      assert.equal((await handle.cancel()).cancel, "accepted");
      held.open();
      await ends("undone", 0);
      return firstRun() === "ab";
    });
  });

  test("a step that blocks the event loop is seen, too", async (test) => {
    const program = `(async () => {
      for (;;) {
        const { step, reached } = await (await fetch(process.argv[1])).json();
        if (step === "b" && !reached.length) return;
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    })()`;
    const url = (step) => `http://${shop.cluster.replicas[0]}/v1/sagas/${step.saga}`;
    const block = (step) => execFileSync(process.execPath, ["--eval", program, url(step)], { timeout: 30_000 });
    const { saga, start } = chain(local, (step, name) => name === "b" && block(step));
    working(test, saga);
    await until(async () => {
      const { ends, firstRun } = await start();
      assert.deepEqual((await ends("done", 3)).failed, []);
      assert.notEqual(firstRun(), "abc");
      return firstRun() === "ab";
    });
  });

  test("a step that hangs fails by itself", async (test) => {
    const hang = (step, name) => name === "b" && !step.failures && setTimeout(60_000, 0, { signal: step.signal });
    const { saga, start } = chain(local, hang, { timeout: 500, pause: 1 });
    working(test, saga);
    await until(async () => {
      const { ends, firstRun } = await start();
      const { results, failed } = await ends("done", 3);
      assert.deepEqual(results, { a: 1, b: 2, c: 3 });
      return firstRun() === "ab" && failed[0].step === "b";
    });
  });

  test("a worker that stops reports, and begins no further step", async (test) => {
    let [stop, isArmed] = [ignore, false];
    const { saga, start } = chain(local, (_, name) => void (isArmed && name === "b" && stop()));
    await until(async () => {
      [stop, isArmed] = [working(test, saga, { concurrency: 1 }), false];
      await (await start()).ends("done", 3);
      isArmed = true;
      const { handle, seen, ends, firstRun } = await start();
      const { results, failed } = await described(handle, ({ step }) => step === "c");
      await stop();
      assert.deepEqual([results, failed, seen.length], [{ a: 1, b: 2 }, [], 2]);
      const stopNext = working(test, saga);
      await ends("done", 3);
      await stopNext();
      return firstRun() === "ab";
    });
  });

  test("a lost report repeats no step", async (test) => {
    let lost = 0;
    const change = (last, forward, _, body) => {
      if (!body.includes('"passed":[1,2]')) return forward();
      if (last === "commit") lost++;
      return [400, { retry: "no" }];
    };
    const { saga, start } = chain(await behindGateway(test, change, { databases }));
    working(test, saga, { lease: 2000 });
    await until(async () => {
      const { ends } = await start();
      const { name, results } = await ends("done", 3);
      const markers = await query("orders", `select step from triumvir_step where saga = '${name}' order by step`);
      assert.deepEqual([results, markers.map(({ step }) => step)], [{ a: 1, b: 2, c: 3 }, STEPS]);
      return lost;
    });
  });

  test("a claim asks for a run only if the plan has local steps", async (test) => {
    const asked = [];
    const change = (last, forward, _, body) => {
      const claim = last === "commit" ? JSON.parse(body).step?.next : last.includes("?wait=") && body && JSON.parse(body);
      if (claim) asked.push(Boolean(claim.ahead));
      return forward();
    };
    const gated = await behindGateway(test, change, { databases });
    const { saga, start } = chain(gated);
    const stop = working(test, saga, { concurrency: 1 });
    await (await start()).ends("done", 3);
    await stop();
    assert(asked.length && !asked.includes(false));

    asked.length = 0;
    const calls = gated.saga("run-calls").call("a", ignore).call("b", ignore);
    working(test, calls);
    assert.equal(await ending(calls.start(1)), "done");
    assert(asked.length && !asked.includes(true));
  });
});
