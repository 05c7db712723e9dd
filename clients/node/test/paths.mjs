// Branches, timers, queues, children, heartbeats, schedules and history.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Refused } from "triumvir";
import { TestServer } from "triumvir/testing";
import { declareCalls } from "./paths/calls.mjs";
import { declareCourses } from "./paths/courses.mjs";
import { declareStrict } from "./paths/strict.mjs";
import { awaitHeartbeats, enter, HOUR, kind, queued, results } from "./paths/world.mjs";
import * as shop from "./shop.mjs";

const { described, ending, gate, ignore, raise, until, workersStopped, working } = shop;
enter(shop.cluster.replicas);

describe("paths in the test server", { concurrency: true }, () => {
  let server;
  before(async () => enter((server = await TestServer.start()).replicas));
  after(() => (enter(shop.cluster.replicas), workersStopped().then(() => server.stop())));
  declareCourses();
  declareCalls();
  declareStrict();
});

describe("paths in a cluster", { concurrency: true }, () => {
  after(workersStopped);
  declareCourses();
  declareCalls();
  declareStrict();

  test("a limit holds over all workers", async (test) => {
    const [out, began] = [new Set(), []];
    let most = 0;
    async function slow(call) {
      most = Math.max(most, out.add(call.key).size);
      await setTimeout(30);
      out.delete(call.key);
    }
    const note = (call) => void began.push(call.now.getTime());
    const sagas = [1, 2].map(() => kind("limit").call("slow", slow, { atOnce: 1 }).call("rare", note, { perSecond: 2 }));
    for (const saga of sagas) working(test, saga);
    await Promise.all([1, 2, 3, 4].map((key) => ending(sagas[0].start(key))));
    began.sort();
    assert.equal(most, 1);
    assert(began[2] - began[0] >= 950 && began[3] - began[1] >= 950, String(began));
  });

  test("a step with a malformed part is retried", async (test) => {
    const saga = kind("malformed").step("put", (step) => step.add("keys", { operations: [{ put: { key: "a" } }] }));
    working(test, saga);
    const found = await described(await saga.start(1), ({ error }) => error);
    assert.equal(found.state, "running");
  });

  test("a schedule must have a cron expression and a zone", async () => {
    await assert.rejects(kind("wrong").schedule("a", "every day"), Refused);
    await assert.rejects(kind("wrong").schedule("a", "0 0 * * *", { zone: "Europe/Nowhere" }), Refused);
  });
});

describe("paths behind a gateway", { concurrency: true }, () => {
  after(workersStopped);

  test("a slow cancel spares the successor", async (test) => {
    const cart = kind("spared").wait("gate").wait("next", { signals: ["add"] });
    const [key, sent] = [shop.nextNumber(), []];
    const saga = cart.handle(key);
    working(test, cart);
    for (const input of [1, 2]) {
      await cart.signalOrStart(key, "add", null, { input });
      await described(saga, ({ step }) => step === "gate");
    }
    const succeeded = () => described(saga, ({ input }) => input === 2);
    function slow(_, forward) {
      sent.push(sent.length ? succeeded().then(forward) : forward());
      return setTimeout(2 * own.cluster.hedge, sent.at(-1));
    }
    const gateways = await Promise.all([1, 2].map(() => shop.behindGateway(test, slow)));
    const own = shop.client({ replicas: gateways.flatMap(({ cluster }) => cluster.replicas.all) });
    await own.saga("paths-spared").handle(key).cancel();
    await Promise.all(sent);
    assert.equal((await succeeded()).cause ?? null, null);
  });

  test("a step does not commit while its signal is in doubt", async (test) => {
    let [failures, sent] = [0, 0];
    async function lose(last, forward) {
      const answer = await forward();
      if (last !== "signals" || failures > 1) return answer;
      return failures && sent++ ? [429, { code: "TV0065", retry: "no" }] : [502, "down"];
    }
    const own = await shop.behindGateway(test, lose, { patience: 2000 });
    const receiver = await kind("doubted").start(1);
    const send = (step) => receiver.signal("add", (failures = step.failures), { transaction: step }).catch(ignore);
    const stop = working(test, own.saga("paths-doubt").step("send", send, { timeout: 300_000, pause: 1 }));
    assert.equal(await ending(kind("doubt").start(1)), "done");
    assert.deepEqual(await queued(receiver, 1), [2]);
    await stop();
  });

  test("a heartbeat that is delayed does not bring its progress back", async (test) => {
    let delayed;
    const own = await shop.behindGateway(test, (last, forward) => {
      if (last !== "heartbeat" || delayed) return forward();
      delayed = forward;
      return [504, "the request is still on its way"];
    });
    const progress = async () => (await kind("delayed").handle(1).describe()).progress;
    async function beat(call) {
      await call.heartbeat("old");
      await until(async () => (await call.heartbeat("new").then(progress)) === "new");
      const [status] = await delayed();
      return [status, await progress()];
    }
    const stop = working(test, kind("delayed", {}, own).call("beat", beat));
    assert.deepEqual((await results(kind("delayed").start(1))).beat, [200, "new"]);
    await stop();
  });

  test("heartbeats are thinned out, may fail, and reject when the attempt is lost", async (test) => {
    const [sent, error] = [[], gate()];
    const own = await shop.behindGateway(test, (last, forward, _, body) => {
      if (last !== "heartbeat") return forward();
      sent.push(JSON.parse(body).progress);
      return sent.at(-1) === "first" ? [502, "down"] : [200, { lost: true }];
    });
    async function beat(call) {
      await Promise.all([call.heartbeat("first"), call.heartbeat("dropped")]);
      await until(() => call.heartbeat("next").catch((reason) => (error.open(reason), true)));
    }
    const saga = own.saga("paths-lost").call("beat", beat, { timeout: 300_000, pause: HOUR });
    const stop = working(test, saga);
    await kind("lost").start(1);
    assert.match((await error).message, /taken the attempt back/);
    assert.deepEqual([...new Set(sent)], ["first", "next"]);
    await stop();
  });
});

test("the last progress survives a late copy of the first heartbeat", async (test) => {
  awaitHeartbeats(test);
  let first;
  const own = await shop.behindGateway(test, (last, forward) => {
    if (last !== "heartbeat") return forward();
    first ??= forward;
    // The attempt waits for this answer, so the copy arrives after the last heartbeat and before the abort.
    return forward().finally(first);
  });
  async function beat({ failures, progress, heartbeat }) {
    if (failures) return progress;
    // The second one is dropped, because the first one is on its way.
    await Promise.all([heartbeat("first"), heartbeat("last")]);
    raise();
  }
  const stop = working(test, kind("copied", {}, own).call("beat", beat));
  assert.equal((await results(kind("copied").start(1))).beat, "last");
  await stop();
});
