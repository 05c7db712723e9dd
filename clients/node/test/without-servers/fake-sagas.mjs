// The fake runs sagas. Its databases here are mocks.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Conflict, Later, outbox, Refused, Triumvir } from "triumvir";
import { Fake } from "triumvir/testing";

const ignore = () => {};
const fail = () => Promise.reject(new Error("a bug"));
const HOUR = 3_600_000;
const DAY = 24 * HOUR;

function setUp(test) {
  const [fake, stop, workers, stock, lines] = [Fake.start(), new AbortController(), [], {}, []];
  const client = new Triumvir({ databases: { stock }, logger: { warn: (line) => lines.push(line) } });
  test.after(() => (stop.abort(), Promise.all(workers).then(() => fake.stop())));
  const working = (saga) => (workers.push(saga.work({ signal: stop.signal })), saga);
  const reaching = async (saga, step) => {
    while ((await saga.describe()).step !== step) await setTimeout(1, null, { signal: test.signal });
  };
  return { fake, client, stock, lines, working, reaching };
}

describe("the fake's sagas", { timeout: 90_000 }, () => {
  test("have all kinds of steps, signals, retries and compensations", async (test) => {
    const { fake, client, stock, working } = setUp(test);
    const undone = [];
    const order = client
      .saga("order")
      .local("reserve", "stock", (_, db) => db === stock, { undo: (step) => undone.push(step.resultOf("reserve")) })
      .call("charge", (call) => (call.failures < 3 ? fail() : call.sagaKey), {
        pause: HOUR,
        undo: () => undone.push("charge"),
      })
      .wait("approved")
      .step("place", async (step) => {
        if (!step.resultOf("approved")) throw new Refused("not approved");
        await client.saga("ship").start(step.sagaKey, step.input, { transaction: step });
      });
    working(order);
    fake.fail("commit", new Conflict("a lock"));
    for (const approved of [true, false]) {
      const saga = await order.start(`a/b?${approved}`, { at: new Date(0) });
      await saga.signal("approved", approved);
      await assert.rejects(saga.signal("approve"), /no wait approve/);
      assert.equal(await saga.wait(), approved ? "done" : "undone");
    }
    const { results, failed } = await order.handle("a/b?true").describe();
    assert.deepEqual(results, { reserve: true, charge: "a/b?true", approved: true, place: null });
    assert.deepEqual(
      failed.map(({ step, number }) => step + number),
      ["reserve1", "charge1", "charge2", "charge3"],
    );
    assert.match(failed[1].traceback, /fake-sagas\.mjs/);
    assert.deepEqual(
      [undone, fake.started.get("ship/a/b?true")],
      [["charge", true], { at: "1970-01-01T00:00:00.000Z" }],
    );
    await assert.rejects(order.handle("a/b?true").cancel(), /has ended/);
    await assert.rejects(order.handle("none").describe(), Refused);
  });

  test("give a call up by its policy, and compensate it", async (test) => {
    const { client, working } = setUp(test);
    for (const [policy, runs] of [
      [{ attempts: 30 }, 30],
      [{ deadline: 4 * HOUR, pause: HOUR, pauseMax: 24 * HOUR }, 3],
    ]) {
      const [keys, undone] = [[], []];
      const undo = (call) => undone.push([call.stepKey, call.givenUp]);
      const saga = working(
        client.saga(`policy-${runs}`).call("charge", (call) => fail(keys.push(call.key)), { ...policy, undo }),
      );
      assert.equal(await (await saga.start(1)).wait(), "undone");
      assert.deepEqual([keys, undone], [Array(runs).fill(keys[0]), [[keys[0], true]]]);
    }
  });

  test("get stuck where a cluster would need an operator, or would never end", async (test) => {
    const { client, working } = setUp(test);
    const refuse = () => Promise.reject(new Refused("no"));
    for (const [saga, pattern] of [
      [client.saga("bug").step("a", fail), /failed 20 times.*a bug/],
      [client.saga("local").local("a", "stock", (step) => step.add("b", { request: 1 })), /cannot add a part/],
      [client.saga("pivot").step("a", ignore, { pivot: true }).step("b", refuse), /after the pivot/],
      [client.saga("undo").step("a", ignore, { undo: refuse }).step("b", refuse), /compensation was refused/],
      [client.saga("last").call("a", fail, { attempts: 1 }), /given up/],
      [client.saga("fatal").step("a", () => new Map()), /cannot hold/],
    ]) {
      await assert.rejects((await working(saga).start(1)).wait(), pattern);
    }
    assert.equal((await client.saga("fatal").handle(1).cancel()).state, "undone");
  });

  test("let time pass for waits and time limits", async (test) => {
    const { fake, client, working, reaching } = setUp(test);
    const limited = working(
      client
        .saga("limited", { within: 3 * HOUR })
        .wait("nap", { within: HOUR, otherwise: 1 })
        .wait("never"),
    );
    const saga = await limited.start(1);
    await reaching(saga, "nap");
    await fake.advance(2 * HOUR);
    assert.deepEqual((await saga.describe()).results, { nap: 1 });
    await fake.advance(HOUR);
    assert.deepEqual([await saga.wait(), (await saga.describe()).cause], ["undone", "the time limit has passed"]);
  });

  test("run a year of subscriptions, and each step at its own time", async (test) => {
    const { fake, client, working } = setUp(test);
    const [start, events] = [fake.now, []];
    const note = (call, what) => events.push(`${Math.round((call.now - start) / DAY)} ${what}`);
    const invoice = working(
      client.saga("invoice").call("collect", (call) => {
        if (!call.progress) throw new Later(2 * DAY, { progress: true });
        note(call, "paid");
      }),
    );
    async function charge(step) {
      await setTimeout(1);
      note(step, "charged");
      step.startChild(invoice, step.visit);
      step.wakeAfter(30 * DAY);
    }
    const subscription = working(
      client
        .saga("subscription")
        .step("charge", charge, { pivot: true })
        .wait("month", { signals: ["cancel"], otherwise: null })
        .call("renew", (call) => void (call.resultOf("month") || call.goTo("charge"))),
    );
    const saga = await subscription.start(1);
    await Promise.all([fake.advance(300 * DAY), fake.advance(65 * DAY)]);
    const months = Array.from({ length: 13 }, (_, month) => [`${30 * month} charged`, `${30 * month + 2} paid`]);
    assert.deepEqual([events, Math.round((fake.now - start) / DAY)], [months.flat(), 365]);
    await saga.signal("cancel");
    assert.equal(await saga.wait(), "done");
  });

  test("have the cluster's limits on loops, queues and children", async (test) => {
    const { client, working } = setUp(test);
    const endless = working(client.saga("endless").call("again", (call) => call.goTo("again")));
    await assert.rejects((await endless.start(1)).wait(), /1000 visits/);
    assert.equal((await endless.handle(1).cancel()).state, "undone");
    const full = await client.saga("full").start(1);
    for (let i = 0; i < 256; i++) await full.signal("add", i);
    await assert.rejects(full.signal("add"), /256 signals/);
    const deep = client.saga("deep");
    working(deep.step("split", (step) => step.startChild(deep, Number(step.sagaKey) + 1)).join("all"));
    await deep.start(0);
    const isStuck = async () => (await deep.handle(8).describe().catch(ignore))?.stuck;
    while (!(await isStuck())) await setTimeout(1, null, { signal: test.signal });
    assert.match(await isStuck(), /8 levels/);
  });

  test("start sagas by a schedule's name, and by a signal in the outbox", async (test) => {
    const { fake, client } = setUp(test);
    const report = client.saga("report");
    await report.schedule("nightly", "30 2 * * *", { zone: "Europe/Berlin", input: "pdf" });
    const key = fake.fire("report", "nightly", new Date("2027-01-04T01:30:00Z"));
    assert.deepEqual([key, fake.started.get(`report/${key}`)], ["nightly@2027-01-04T02:30:00+01:00", "pdf"]);
    assert.throws(() => fake.fire("report", "weekly"), /no schedule report\/weekly/);
    for (const input of [1, 2]) await outbox({}).signal("cart", 7, "add", "book", { id: "event-1", start: { input } });
    const signal = { key: "7", name: "add", value: "book", id: "event-1", start: { input: 1 } };
    assert.deepEqual(fake.relayed[0], { at: "saga.cart", signal });
    const { input, queued } = await client.saga("cart").handle(7).describe();
    assert.deepEqual([input, queued], [1, [{ name: "add", value: "book" }]]);
  });

  test("have steps elsewhere, which a worker or the test runs", async (test) => {
    const { fake, client, working, reaching } = setUp(test);
    const order = working(
      client
        .saga("order", { version: 1 })
        .elsewhere("charge")
        .call("ship", (call) => call.resultOf("charge")),
    );
    const end = async (key) => [
      await (await order.start(key)).wait(),
      (await order.handle(key).describe()).results.ship,
    ];
    await reaching(await order.start(1), "charge");
    fake.elsewhere("order", "charge", { payment: 7 });
    assert.deepEqual(await end(1), ["done", { payment: 7 }]);
    fake.elsewhere("order", "charge", new Refused("declined"));
    assert.deepEqual(await end(2), ["undone", undefined]);
    working(
      client
        .saga("order", { version: 1 })
        .call("charge", () => "paid")
        .elsewhere("ship"),
    );
    assert.deepEqual(await end(3), ["done", "paid"]);
  });

  test("get the plan that wins, or wait", async (test) => {
    const { client, lines, working } = setUp(test);
    const plan = (names, options) =>
      working([...names].reduce((saga, name) => saga.step(name, () => 1), client.saga("k", options)));
    const steps = async (saga) => (await saga.wait(), Object.keys((await saga.describe()).results).join(""));
    const [kind] = [plan("ac"), plan("abc")];
    assert.equal(await steps(await kind.start(1)), "abc");
    plan("d");
    const waiting = await kind.start(2);
    while (!lines.length) await setTimeout(1, null, { signal: test.signal });
    assert.deepEqual([(await waiting.describe()).state, /new sagas wait/.test(lines[0])], ["starting", true]);
    plan("ca", { version: 1 });
    assert.equal(await steps(waiting), "ca");
  });
});
