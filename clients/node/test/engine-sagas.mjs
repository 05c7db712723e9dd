// Sagas on the test server, whose clock lets their pauses and timers pass.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Later, Refused } from "triumvir";
import { described, ending, ignore, newClient, serverFor, until } from "./helpers.mjs";

const fail = () => Promise.reject(new Error("a bug"));
const HOUR = 3_600_000;
const DAY = 24 * HOUR;

async function setUp(test) {
  const [server, client] = [await serverFor(test), newClient()];
  server.attach(client);
  return { server, client, working: (saga) => (server.work(saga), saga) };
}

describe("the test server's sagas", () => {
  test("have steps, calls, signals, retries and compensations", async (test) => {
    const { server, client, working } = await setUp(test);
    const [ship, undone] = [client.saga("ship"), []];
    const order = client
      .saga("order")
      .step("reserve", () => true, { undo: (step) => undone.push(step.resultOf("reserve")) })
      .call("charge", (call) => (call.failures < 3 ? fail() : call.sagaKey), {
        pause: HOUR,
        undo: () => undone.push("charge"),
      })
      .wait("approved")
      .step("place", async (step) => {
        if (!step.resultOf("approved")) throw new Refused("not approved");
        await ship.start(step.sagaKey, step.input, { transaction: step });
      });
    working(order);
    for (const approved of [true, false]) {
      const saga = await order.start(`a/b?${approved}`, { at: new Date(0) });
      await server.advance(0, { kinds: [order] });
      await saga.signal("approved", approved);
      await assert.rejects(saga.signal("approve"), Refused);
      await server.advance(DAY, { kinds: [order] });
      assert.equal(await ending(saga), approved ? "done" : "undone");
    }
    const { results, failed } = await order.handle("a/b?true").describe();
    assert.deepEqual(results, { reserve: true, charge: "a/b?true", approved: true, place: null });
    assert.deepEqual(
      failed.map(({ step, number }) => step + number),
      ["charge1", "charge2", "charge3"],
    );
    assert.match(failed.at(-1).traceback, /engine-sagas\.mjs/);
    assert.deepEqual(undone, ["charge", true]);
    assert.deepEqual((await ship.handle("a/b?true").describe()).input, { at: "1970-01-01T00:00:00.000Z" });
    await assert.rejects(order.handle("a/b?true").cancel(), { code: "TV0064" });
    await assert.rejects(order.handle("none").describe(), Refused);
  });

  test("give a call up by its policy, and compensate it", async (test) => {
    const { server, client, working } = await setUp(test);
    for (const [policy, runs] of [
      [{ attempts: 30 }, 30],
      [{ deadline: 4 * HOUR, pause: HOUR, pauseMax: 24 * HOUR }, 3],
    ]) {
      const [keys, undone] = [[], []];
      const undo = (call) => undone.push([call.stepKey, call.givenUp]);
      const kind = client.saga(`policy-${runs}`).call("charge", (call) => fail(keys.push(call.key)), { ...policy, undo });
      const saga = await working(kind).start(1);
      await server.advance(DAY);
      assert.equal(await ending(saga), "undone");
      assert.deepEqual([keys, undone], [Array(runs).fill(keys[0]), [[keys[0], true]]]);
    }
  });

  test("get stuck where they need an operator", async (test) => {
    const { server, client, working } = await setUp(test);
    const refuse = () => Promise.reject(new Refused("no"));
    for (const [kind, pattern] of [
      [client.saga("pivot").step("a", ignore, { pivot: true }).step("b", refuse), /pivot/],
      [client.saga("undo").step("a", ignore, { undo: refuse }).step("b", refuse), /compensation/],
      [client.saga("last").call("a", fail, { attempts: 1 }), /given up/],
      [client.saga("fatal").step("a", () => new Map()), /cannot hold/],
    ]) {
      const saga = await working(kind).start(1);
      await server.advance(HOUR);
      assert.match(String((await saga.describe()).stuck), pattern);
    }
    const fatal = client.saga("fatal").handle(1);
    await fatal.cancel();
    assert.equal(await ending(fatal), "undone");
  });

  test("let time pass for waits and time limits", async (test) => {
    const { server, client, working } = await setUp(test);
    const limited = client.saga("limited", { within: 3 * HOUR }).wait("nap", { within: HOUR, otherwise: 1 }).wait("never");
    const saga = await working(limited).start(1);
    await server.advance(2 * HOUR);
    assert.deepEqual((await saga.describe()).results, { nap: 1 });
    await server.advance(HOUR);
    assert.equal(await ending(saga), "undone");
    assert.match((await saga.describe()).cause, /time limit/);
  });

  test("run a year of subscriptions, and each step at its own time", async (test) => {
    const { server, client, working } = await setUp(test);
    const [start, events] = [await server.advance(0), []];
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
    const now = await server.advance(365 * DAY);
    const months = Array.from({ length: 13 }, (_, month) => [`${30 * month} charged`, `${30 * month + 2} paid`]);
    assert.deepEqual([events, Math.round((now - start) / DAY)], [months.flat(), 365]);
    await saga.signal("cancel");
    assert.equal(await ending(saga), "done");
  });

  test("have limits on loops, queues and children", async (test) => {
    const { client, working } = await setUp(test);
    const stuck = async (saga) => (await described(saga, ({ stuck }) => stuck)).stuck;
    const endless = await working(client.saga("endless").call("again", (call) => call.goTo("again"))).start(1);
    assert.match(await stuck(endless), /1,?000/);
    await endless.cancel();
    assert.equal(await ending(endless), "undone");
    const full = await client.saga("full").start(1);
    for (let i = 0; i < 256; i++) await full.signal("add", i);
    await assert.rejects(full.signal("add"), /256 signals/);
    const deep = client.saga("deep");
    working(deep.step("split", (step) => step.startChild(deep, Number(step.sagaKey) + 1)).join("all"));
    await deep.start(0);
    await until(() => deep.handle(8).describe().catch(() => setTimeout(50)));
    assert.match(await stuck(deep.handle(8)), /8 levels/);
  });

  test("start by a schedule, in its time zone", async (test) => {
    const { server, client, working } = await setUp(test);
    const sent = [];
    const report = working(client.saga("report").call("send", (call) => void sent.push([call.sagaKey, call.input])));
    const { next_millis } = await report.schedule("nightly", "30 4 * * *", { zone: "Europe/Berlin", input: "pdf" });
    await server.advance(Math.max(0, next_millis - (await server.advance(0))) + HOUR);
    assert.match(sent.join(";"), /^nightly@\d{4}-\d\d-\d\dT04:30:00\+0[12]:00,pdf$/);
  });

  test("have steps elsewhere, which a stub runs", async (test) => {
    const { client, working } = await setUp(test);
    const plan = () => client.saga("order", { version: 1 });
    const order = working(plan().elsewhere("charge").call("ship", (call) => call.resultOf("charge")));
    const end = async (key) => [await ending(order.start(key)), (await order.handle(key).describe()).results.ship];
    await described(await order.start(1), ({ step }) => step === "charge");
    const stub = (call) => (call.sagaKey === "1" ? { payment: 7 } : Promise.reject(new Refused("declined")));
    working(plan().call("charge", stub).elsewhere("ship"));
    assert.deepEqual(await end(1), ["done", { payment: 7 }]);
    assert.deepEqual(await end(2), ["undone", undefined]);
  });
});
