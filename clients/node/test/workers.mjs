// Plans, retry policies, leases and failures. Each test has a kind of its own.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { hostname } from "node:os";
import { after, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { AlreadyDone, Terminated } from "triumvir";
import * as shop from "./shop.mjs";
import { registered } from "./stacks.mjs";

const { behindGateway, client, cluster, described, ending, gate, ignore, isMysql, nextNumber, raise } = shop;
const { triumvir, until, warnings, workersStopped, working } = shop;
const stuck = async (saga) => described(await saga, ({ state }) => state === "stuck");

describe("a unique violation", { concurrency: true }, () => {
  for (const [name, stack] of Object.entries(registered)) {
    test(`is fatal from the third attempt on, with ${name}`, async (test) => {
      const n = nextNumber();
      await shop.query("orders", shop.insert(n));
      const write = (step) => step.at("orders", (db) => stack.library.write(db, n));
      const twice = (step) => write(step).then(() => step.at("orders", (db) => stack.run(db, shop.insert(n))));
      const saga = stack.client.saga(`unique-${n}`).step("write", twice, { pause: 1 });
      working(test, saga, { concurrency: 1 });
      assert((await stuck(saga.start(1))).failures >= 3);
      await saga.handle(1).cancel();
      assert.equal(await ending(saga.handle(1)), "undone");
    });
  }
});

// These use no database, or any.
if (!isMysql) describe("workers", { concurrency: true }, declare);

function declare() {
  after(workersStopped);

  test("two services each run their own steps", async (test) => {
    const ran = [];
    const note = (name) => (call) => (ran.push(name), call.resultOf("charge", "unpaid"));
    const [orders, payments] = [1, 2].map(() => triumvir.saga("services", { version: 3 }));
    orders.call("reserve", note("reserve")).elsewhere("charge").call("ship", note("ship"));
    payments
      .elsewhere("reserve")
      .call("charge", () => (ran.push("charge"), "paid"))
      .elsewhere("ship");
    working(test, orders);
    const saga = await orders.start(1);
    await described(saga, ({ step }) => step === "charge");
    working(test, payments);
    assert.equal(await ending(saga), "done");
    const { version, results } = await saga.describe();
    assert.deepEqual([version, results.ship, [...new Set(ran)]], [3, "paid", ["reserve", "charge", "ship"]]);
  });

  test("in a rolling deploy, no new saga skips the new step, and an old one gets a new compensation", async (test) => {
    const [checked, released] = [new Set(), new Set()];
    const old = triumvir.saga("deploy").call("reserve", ignore).wait("go");
    working(test, old);
    const open = await old.start("open");
    await described(open, ({ state }) => state === "waiting");
    const undo = (call) => void released.add(call.sagaKey);
    const next = triumvir.saga("deploy").call("reserve", ignore, { undo });
    working(test, next.call("check", (call) => void checked.add(call.sagaKey)).wait("go"));
    // The cluster knows the new plan when a saga has got it.
    for (let key = 0; !checked.size; key++) await described(await old.start(key), ({ state }) => state === "waiting");
    for (const key of "abcdef") {
      await (await old.start(key)).signal("go");
      assert.deepEqual([await ending(old.handle(key)), checked.has(key)], ["done", true]);
    }
    await open.cancel();
    assert.deepEqual([await ending(open), [...released]], ["undone", ["open"]]);
  });

  test("workers with unrelated plans log why sagas wait", async (test) => {
    const lines = [];
    const own = client({ logger: { warn: (line) => lines.push(line) } });
    for (const name of "ab") working(test, own.saga("unrelated").call(name, ignore));
    await until(() => lines.some((line) => /the worker for unrelated: /.test(line)));
  });

  test("a call that is given up is compensated with its key, and its failures are described", async (test) => {
    const [keys, seen] = [new Set(), gate()];
    const charge = (call) => (
      keys.add(call.key),
      raise(new Error("no answer", { cause: new RangeError("below \ud800") }))
    );
    const undo = (call) => {
      assert.throws(() => call.resultOf("charge"), /given up/);
      seen.open([call.stepKey, call.givenUp, call.resultOf("charge", "none")]);
    };
    const saga = triumvir
      .saga("given-up")
      .call("charge", charge, { attempts: 2, timeout: 300_000, pause: 1, pauseMax: 2, undo });
    working(test, saga.call("ship", ignore));
    assert.equal(await ending(saga.start(1)), "undone");
    assert.deepEqual(await seen, [...keys, true, "none"]);
    const failed = (await saga.handle(1).describe()).failed.filter(({ undo }) => !undo);
    assert.deepEqual(
      failed.map(({ step, number, worker }) => [step, number, worker]),
      [1, 2].map((number) => ["charge", number, `${hostname()}:${process.pid}`]),
    );
    assert.match(
      failed.map(({ traceback }) => traceback).join(),
      /no answer\n.*workers\.mjs.*caused by RangeError: below/s,
    );
  });

  test("a deadline gives a step up", async (test) => {
    const saga = triumvir.saga("deadline").step("fail", () => raise(), { deadline: 1000, pause: 60_000 });
    working(test, saga);
    assert.equal(await ending(saga.start(1)), "undone");
  });

  test("what no retry can cure is fatal, and a saga that is terminated is neither done nor undone", async (test) => {
    const results = {
      large: () => "x".repeat(17_000),
      map: () => new Map(),
      again: () => raise(new AlreadyDone("a", "1")),
    };
    const saga = triumvir.saga("fatal").call("one", (call) => results[call.sagaKey](), { undo: ignore });
    working(test, saga);
    const found = await Promise.all(Object.keys(results).map((key) => stuck(saga.start(key))));
    assert.match(found.map(({ stuck }) => stuck).join(), /17002 bytes.*cannot hold Map.*already/);
    assert.deepEqual(found.map((one) => Boolean(one.took_effect)), [true, true, false]);
    await saga.handle("map").cancel();
    assert.equal(await ending(saga.handle("map")), "undone");
    const replicas = cluster.replicas.map((one) => one.replace(/\d+$/, (port) => port - 100));
    const terminate = ["saga", "terminate", "fatal/large", "--because", "a test", `--replicas=${replicas}`];
    await promisify(execFile)("triumvir", terminate);
    await assert.rejects(ending(saga.handle("large")), Terminated);
  });

  test("a lease is renewed past a silent replica, also while the worker stops", async (test) => {
    const [silent, began, mayEnd] = [await shop.serve(test, ignore), gate(), gate()];
    let renewals = 0;
    const count = (last, forward) => ((renewals += last === "renew"), forward());
    const [gateway] = (await behindGateway(test, count)).cluster.replicas.all;
    const own = client({ replicas: [gateway, silent] });
    const slow = (call) => (began.open(), mayEnd.then(() => call.signal.aborted));
    const saga = own.saga("leased").call("slow", slow, { timeout: 300_000 }).call("later", ignore);
    const stop = working(test, saga, { concurrency: 1, worker: "shop-7" });
    const handle = await triumvir.saga("leased").start(1);
    await began;
    assert.equal((await handle.describe()).worker, "shop-7");
    const [stopped, before] = [stop(), renewals];
    await until(() => renewals >= before + 5).finally(mayEnd.open);
    await stopped;
    // A worker that stops takes no next step.
    const { step, worker, results } = await handle.describe();
    assert.deepEqual([step, worker, results], ["later", null, { slow: false }]);
  });

  test("an attempt that is taken back aborts its signal", async (test) => {
    const reason = gate();
    const wait = (step) => step.failures || Promise.all([once(step.signal, "abort"), triumvir.abort(step.id)]);
    const watch = (step) => (step.signal.addEventListener("abort", () => reason.open(step.signal.reason)), wait(step));
    const saga = triumvir.saga("lost").step("wait", watch, { timeout: 300_000 });
    working(test, saga);
    assert.equal(await ending(saga.start(1)), "done");
    assert.match((await reason).message, /taken the attempt back/);
  });

  test("a lost answer to a claim is fetched again, and the commit brings the next step", async (test) => {
    const [claimed, ran] = [[], []];
    const own = await behindGateway(test, async (last, forward, _, body) => {
      const [status, answer] = await forward();
      if (!last.startsWith("chain?") || !answer.id) return [status, answer];
      claimed.push(`${answer.id} ${JSON.parse(body).claim}`);
      return claimed.length > 1 ? [status, answer] : [502, "lost"];
    });
    const saga = own.saga("chain");
    for (const name of "abc") saga.step(name, (step) => void ran.push([name, step.failures]), { timeout: 300_000 });
    const stop = working(test, saga, { concurrency: 1 });
    // A leader that is slow answers a commit without the next step. So sagas run until one has needed only one claim.
    await until(async () => {
      claimed.length = ran.length = 0;
      assert.equal(await ending(triumvir.saga("chain").start(nextNumber())), "done");
      assert.deepEqual([claimed[1], ran.join(" ")], [claimed[0], "a,0 b,0 c,0"]);
      return new Set(claimed).size === 1;
    });
    await stop();
  });

  test("one saga that hangs has only a few runs, and others go on", async (test) => {
    const [hung, end] = [[], gate()];
    const hang = (call) => (call.sagaKey === "hangs" ? (hung.push(call.signal), end) : null);
    const saga = triumvir.saga("hanging").call("ask", hang, { timeout: 200, pause: 1, pauseMax: 200 });
    working(test, saga, { concurrency: 1 });
    await described(await saga.start("hangs"), ({ error }) => /still hang/.test(error));
    assert.equal(await ending(saga.start("other")), "done");
    assert.deepEqual(
      hung.map(({ aborted }) => aborted),
      [true, true, true],
    );
    assert(warnings.some((line) => line.includes("hanging/hangs: ask still runs")));
    end.open();
    assert.equal(await ending(saga.handle("hangs")), "done");
  });

  test("a worker takes no steps while too many hang, and stops without them", async (test) => {
    const [errors, hung] = [[], []];
    // With more replicas, a claim that is overdue would be sent again, and could bring a second attempt.
    const own = client({
      replicas: [cluster.replicas[0]],
      logger: { warn: ignore, error: (line) => errors.push(line) },
    });
    const saga = own
      .saga("hanging-all")
      .call("ask", () => new Promise((end) => hung.push(end)), { timeout: 50, pause: 1 });
    for (let key = 0; key < 10; key++) await saga.start(key);
    const stop = working(test, saga, { concurrency: 1 });
    await until(() => errors.length);
    await setTimeout(300);
    assert.equal(hung.length, 8);
    hung[0]();
    await until(() => errors.length === 2);
    await stop();
    assert.equal(hung.length, 9);
  });
}
