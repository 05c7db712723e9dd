// Branches, timers, queues, children, heartbeats, schedules and history. The cluster and the fake run the same tests.

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Later, Malformed, Refused } from "triumvir";
import { Fake } from "triumvir/testing";
import * as shop from "./shop.mjs";

const { described, ending, gate, ignore, OutOfStock, raise, until, workersStopped, working } = shop;
const client = shop.client({ databases: {} });
const HOUR = 3_600_000;
const refuse = () => raise(new Refused("no"));
const stuck = async (saga) => (await described(await saga, ({ state }) => state === "stuck")).stuck;
const results = async (saga) => (assert.equal(await ending(saga), "done"), (await (await saga).describe()).results);
const queued = async (saga, count) =>
  (await described(saga, ({ queued }) => queued.length >= count)).queued.map(({ value }) => value);
let fake;

/** However busy the machine is, no attempt runs out of time. */
function kind(name, options, through = client) {
  const saga = through.saga(`paths-${name}`, options);
  for (const method of ["step", "call"]) {
    const add = saga[method].bind(saga);
    saga[method] = (step, run, given) => add(step, run, { timeout: 300_000, pause: 1, ...given });
  }
  return saga;
}

describe("paths in a cluster", { concurrency: true }, () => {
  after(workersStopped);
  declare();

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

describe("paths in the fake", { concurrency: true }, () => {
  before(() => void (fake = Fake.start()));
  after(() => workersStopped().then(() => fake.stop()));
  declare();
});

function declare() {
  test("a loop is undone in reverse, and each visit has its own result and key", async (test) => {
    const [keys, undone] = [[], []];
    function book(call) {
      keys[call.visit - 1] = call.key;
      call.end();
      call.goTo(call.visit < 3 ? "book" : "refuse");
      return call.resultOf("book", 0) + call.visit;
    }
    const undo = (call) => void undone.push([call.visit, call.resultOf("book"), call.stepKey]);
    const saga = kind("loop").call("book", book, { undo }).call("skipped", ignore, { undo }).step("refuse", refuse);
    working(test, saga);
    assert.equal(await ending(saga.start(1)), "undone");
    assert.equal(new Set(keys).size, 3);
    assert.deepEqual(undone, [
      [3, 6, keys[2]],
      [2, 3, keys[1]],
      [1, 1, keys[0]],
    ]);
  });

  test("a failed attempt has chosen nothing, and a loop may replace a large result", async (test) => {
    const first = (step) => (step.failures ? 1 : raise(step.goTo("never")));
    const second = (step) => (step.visit < 2 ? step.goTo("second") : step.end(), "x".repeat(10_000));
    const saga = kind("end").step("first", first).step("second", second, { pivot: true }).step("never", refuse);
    working(test, saga);
    assert.deepEqual(Object.keys(await results(saga.start(1))), ["first", "second"]);
  });

  test("a timer delays a step, ends a wait, and does not delay a cancel", async (test) => {
    const saga = kind("timer")
      .call("set", (call) => (call.wakeAt(0), call.wakeAfter(call.input), call.now.getTime()))
      .call("woken", (call) => (call.wakeAt(new Date(-1)), call.now - call.resultOf("set")))
      .wait("nap", { within: HOUR, otherwise: "over" });
    working(test, saga);
    const { woken, nap } = await results(saga.start("short", 300));
    assert.deepEqual([woken >= 300, nap], [true, "over"]);
    const long = await saga.start("long", HOUR);
    assert.equal((await described(long, ({ step }) => step === "woken")).state, "waiting");
    await long.cancel();
    assert.equal(await ending(long), "undone");
  });

  test("signals queue, start their saga, and count once for each id", async (test) => {
    function update(step) {
      const { signal, value } = step.resultOf("change");
      if (signal === "add") step.goTo("change");
      return [...step.resultOf("update", [step.input]), value];
    }
    const cart = kind("cart").wait("change", { signals: ["add", "checkout"] });
    const saga = await cart.step("update", update).signalOrStart(1, "add", "a", { input: "first" });
    await cart.signalOrStart(1, "add", "b", { input: "second", id: "é &/1" });
    await saga.signal("add", "again", { id: "é &/1" });
    for (const name of ["add", "add", "checkout", "add"]) await saga.signal(name, name);
    working(test, cart);
    assert.deepEqual((await results(saga)).update, ["first", "a", "b", "add", "add", "checkout"]);
    assert.deepEqual((await saga.describe()).queued, [{ name: "add", value: "add" }]);
    await assert.rejects(saga.signal("add"), Refused);
    await saga.signal("add", "again", { id: "é &/1" });
  });

  test("a plain wait that is visited again waits for a new signal", async (test) => {
    const saga = kind("again")
      .wait("approved")
      .call("check", (call) => void (call.resultOf("approved") || call.goTo("approved")));
    working(test, saga);
    const handle = await saga.start(1);
    await handle.signal("approved", false);
    await described(handle, ({ step, visit }) => step === "approved" && visit === 2);
    await handle.signal("approved", true);
    assert.equal((await results(handle)).approved, true);
  });

  test("a signal in a transaction or a step arrives only with its commit", async (test) => {
    const note = (call) => {
      if (call.visit < 4) call.goTo("next");
      return [...call.resultOf("note", []), call.resultOf("next").value];
    };
    const saga = kind("bound").wait("next", { signals: ["say"] }).call("note", note);
    const rolledBack = (work) => assert.rejects(client.transact((t) => work(t).then(() => raise())), OutOfStock);
    await rolledBack((transaction) => saga.signalOrStart(1, "say", "lost", { transaction }));
    await assert.rejects(saga.handle(1).describe(), Refused);
    const handle = await client.transact((transaction) => saga.signalOrStart(1, "say", "started", { transaction }));
    await rolledBack((transaction) => handle.signal("say", "lost", { transaction }));
    // The cluster gets the first of these two, and then refuses the second.
    const two = async (transaction) => {
      await handle.signal("say", "lost", { transaction });
      await saga.handle("none").signal("say", "lost", { transaction });
    };
    await assert.rejects(client.transact(two), Refused);
    await rolledBack(() => handle.signal("say", "at once"));
    await client.transact((transaction) => handle.signal("say", "committed", { transaction }));
    const send = (step) => handle.signal("say", `step ${step.failures}`, { transaction: step });
    const sender = kind("sender").step("send", (step) => send(step).then(() => step.failures || raise()));
    for (const one of [saga, sender]) working(test, one);
    await sender.start(1);
    assert.deepEqual((await results(handle)).note, ["started", "at once", "committed", "step 1"]);
    await client.transact(async (transaction) => {
      await (await saga.start(2, null, { transaction })).signal("say", "both", { transaction });
    });
    await described(saga.handle(2), ({ results }) => results.note?.[0] === "both");
  });

  test("a step catches the refusal of its signal, and its signals keep their order", async (test) => {
    const receiver = kind("receiver").wait("gate").wait("next", { signals: ["add"] });
    const [waiting, ended] = [await receiver.start("waiting"), await receiver.start("ended")];
    const large = "x".repeat(16_000);
    await ended.cancel();
    async function send(transaction) {
      const code = (saga) => saga.signal("add", large, { transaction }).catch((error) => error.code);
      const codes = await Promise.all([ended, receiver.handle("nobody"), waiting].map(code));
      await Promise.all([transaction.failures, 2].map((value) => waiting.signal("add", value, { transaction })));
      await receiver.signalOrStart("waiting", "add", 3, { transaction });
      await waiting.signal("add", 4, { transaction });
      await (await receiver.start("new", null, { transaction })).signal("add", 5, { transaction });
      return transaction.failures ? codes : raise();
    }
    const sender = kind("catcher").step("send", send, { attempts: 2 });
    for (const one of [receiver, sender]) working(test, one);
    await described(waiting, ({ state }) => state === "waiting");
    for (let times = 0; times < 4; times++) await waiting.signal("add", large);
    assert.deepEqual((await results(sender.start(1))).send, ["TV0064", "TV0063", "TV0065"]);
    assert.deepEqual((await queued(waiting, 8)).slice(4), [1, 2, 3, 4]);
    assert.deepEqual(await queued(receiver.handle("new"), 1), [5]);
  });

  test("a queued signal starts a successor once its saga has ended", async (test) => {
    const [keys, mayUndo] = [new Set(), gate()];
    const cart = kind("successor")
      .wait("next", { signals: ["add"] })
      .call("note", (call) => void keys.add(call.key), { undo: () => mayUndo })
      .wait("gate");
    working(test, cart);
    const saga = await cart.signalOrStart(1, "add", "a", { input: 1, id: "first" });
    await described(saga, ({ step }) => step === "gate");
    await assert.rejects(cart.signalOrStart(2, "unknown"), { code: "TV0064" });
    const unknown = (transaction) => cart.signalOrStart(2, "unknown", null, { transaction });
    await assert.rejects(client.transact(unknown), { code: "TV0064" });
    await assert.rejects(cart.handle(2).describe(), { code: "TV0063" });

    await saga.cancel();
    await assert.rejects(cart.signalOrStart(1, "add").finally(mayUndo.open), { code: "TV0065" });
    assert.equal(await ending(saga), "undone");
    for (const wrong of [() => saga.signal("add"), () => cart.signalOrStart(1, "gate"), () => cart.start(1, 2)]) {
      await assert.rejects(wrong, { code: "TV0064" });
    }
    await cart.signalOrStart(1, "add", "repeat", { id: "first" });
    const again = (other) =>
      client.transact(async (transaction) => {
        await cart.signalOrStart(1, "add", "b", { input: 2, transaction });
        await other.signal("add", "c", { transaction });
      });
    await assert.rejects(again(cart.handle("nobody")), { code: "TV0063" });
    assert.equal(await ending(cart.start(1, 1)), "undone");

    await again(saga);
    await saga.signal("add", "repeat", { id: "first" });
    const { input, results } = await described(saga, ({ step }) => step === "gate");
    assert.deepEqual([input, results.next.value, await queued(saga, 1), keys.size], [2, "b", ["c"], 2]);
  });

  test("the signals of signalOrStart that are left move to a successor", async (test) => {
    const cart = kind("carried").wait("gate").wait("next", { signals: ["add"] });
    working(test, cart);
    const saga = await cart.signalOrStart(1, "add", "a", { input: "a", id: "a" });
    const beginsWith = (first) =>
      described(saga, ({ input, step }) => input === first && step === "gate").then(() => queued(saga, 0));
    await beginsWith("a");
    await saga.signal("add", "plain", { id: "plain" });
    for (const id of "bcd") await cart.signalOrStart(1, "add", id, { input: id, id });
    await saga.signal("gate");
    await beginsWith("b");
    for (const id of ["a", "c", "plain"]) await saga.signal("add", id, { id });
    assert.deepEqual(await queued(saga, 0), ["b", "c", "d", "plain"]);
    for (const rest of [["c", "d"], ["d"]]) {
      await saga.cancel();
      assert.deepEqual(await beginsWith(rest[0]), rest);
    }
    await saga.cancel();
    assert.equal(await ending(saga), "undone");
    await cart.signalOrStart(1, "add", "d", { input: "again", id: "d" });
    assert.deepEqual(await beginsWith("again"), ["d"]);
  });

  test("a step is retried if the saga has ended since its signal", async (test) => {
    const receiver = kind("gone").wait("gate").wait("next", { signals: ["add"] });
    const saga = await receiver.start(1);
    const send = (step) =>
      saga.signal("add", null, { transaction: step }).then(
        () => saga.cancel().then(ignore),
        ({ code }) => [step.failures, code],
      );
    const sender = kind("too-late").step("send", send);
    for (const one of [receiver, sender]) working(test, one);
    assert.deepEqual((await results(sender.start(1))).send, [1, "TV0064"]);
    assert.deepEqual(await queued(saga, 0), []);
  });

  test("children are joined, and undone before the step that has started them", async (test) => {
    const undone = [];
    const undo = (call) => void undone.push(call.saga);
    const child = kind("child").call("pack", (call) => (call.input ? [call.input, call.parent] : refuse()), { undo });
    const split = (step) => step.input.forEach((input, i) => step.startChild(child, `${step.sagaKey}-${i}`, input));
    const parent = kind("parent").step("split", split, { undo }).join("packed").wait("go");
    for (const one of [child, parent]) working(test, one);
    const [done, cancelled] = [await parent.start("done", [1, 2]), await parent.start("cancelled", [1, 2])];
    await done.signal("go");
    assert.deepEqual((await results(done)).packed, [
      [1, done.name],
      [2, done.name],
    ]);
    assert.equal(await ending(child.handle("done-1")), "done");

    const { children } = await described(cancelled, ({ step }) => step === "go");
    const names = [0, 1].map((i) => `paths-child/cancelled-${i}`);
    assert.deepEqual(
      children,
      names.map((name) => ({ name, step: "split", visit: 1, state: "finished" })),
    );
    const { state, finished } = await child.handle("cancelled-0").describe();
    assert.deepEqual([state, finished], ["waiting", true]);
    await assert.rejects(child.handle("cancelled-0").cancel(), Refused);
    await cancelled.cancel();
    assert.equal(await ending(cancelled), "undone");
    assert.deepEqual([undone.pop(), undone.sort()], [cancelled.name, names]);
    assert.equal(await ending(parent.start("refused", [1, 0])), "undone");
    assert.equal(await ending(child.handle("refused-0")), "undone");
    await child.start("taken-0", 1);
    assert.match(await stuck(parent.start("taken", [1])), /paths-child\/taken-0/);
  });

  test("a join with `otherwise` has that for the children that are undone or late", async (test) => {
    const child = kind("bidder").wait("bid");
    const parent = kind("auction")
      .step("ask", (step) => ["early", "out", "late"].forEach((key) => step.startChild("paths-bidder", key)))
      .wait("close")
      .step("hurry", (step) => step.wakeAfter(-1))
      .join("bids", { otherwise: "none" });
    for (const one of [child, parent]) working(test, one);
    const saga = await parent.start(1);
    await described(saga, ({ step }) => step === "close");
    await described(child.handle("early"), ({ step }) => step === "bid");
    await Promise.all([child.handle("early").signal("bid", 7), child.handle("out").cancel()]);
    await described(saga, ({ children }) => children[0].state === "finished");
    await saga.signal("close");
    assert.deepEqual((await results(saga)).bids, [7, "none", "none"]);
    assert.equal(await ending(child.handle("late")), "undone");
  });

  test("a child that has passed its pivot makes an undone parent stuck", async (test) => {
    const child = kind("firm").call("send", ignore, { pivot: true });
    const parent = kind("regret").step("split", (step) => step.startChild(child, 1));
    for (const one of [child, parent.join("sent").step("refuse", refuse)]) working(test, one);
    assert.match(await stuck(parent.start(1)), /paths-firm\/1/);
  });

  test("a parent is stuck for a running child that has passed its pivot", async (test) => {
    const child = kind("runs-on").call("send", ignore, { pivot: true }).wait("end");
    const parent = kind("held-up")
      .step("split", (step) => step.startChild(child, step.sagaKey))
      .wait("gate")
      .join("all", { within: 1, otherwise: "none" });
    for (const one of [child, parent]) working(test, one);
    const [late, undone] = [await parent.start("late"), await parent.start("undone")];
    for (const saga of [late, undone, child.handle("late"), child.handle("undone")]) {
      await described(saga, ({ state }) => state === "waiting");
    }
    await undone.cancel();
    assert.equal(await stuck(undone), "its child paths-runs-on/undone cannot be undone: it has passed its pivot");
    await late.signal("gate");
    assert.match(await stuck(late), /^its child paths-runs-on\/late is late, and cannot be undone/);
    await child.handle("late").signal("end", 7);
    assert.deepEqual((await results(late)).all, [7]);
  });

  test("heartbeats carry a call beyond its timeout, and the next attempt gets their progress", async (test) => {
    const timeout = 2000;
    async function encode(call) {
      if (call.progress?.part) return call.progress;
      // On a busy machine, an attempt can fail. The next one then has more time, and outlasts that.
      const end = performance.now() + 1.2 * timeout * 2 ** Math.min(call.failures, 3);
      for (; performance.now() < end; await setTimeout(100)) await call.heartbeat("working");
      await setTimeout(1010);
      await call.heartbeat({ part: 7 });
      raise();
    }
    const saga = kind("heartbeat").call("encode", encode, { timeout });
    working(test, saga);
    assert.deepEqual((await results(saga.start(1))).encode, { part: 7 });
  });

  test("the last progress survives although its heartbeat was dropped", async (test) => {
    // On a busy machine, the last heartbeat can take longer than the two seconds that it has.
    const timeout = AbortSignal.timeout.bind(AbortSignal);
    test.mock.method(AbortSignal, "timeout", (millis) => timeout(Math.max(millis, 90_000)));
    const seen = [];
    const ends = { 0: new OutOfStock(), 5: new Later(0), 10: new Later(0, { progress: 20 }) };
    async function encode({ progress = 0, heartbeat }) {
      seen.push(progress);
      for (let part = 1; part <= 5; part++) await heartbeat(progress + part);
      await heartbeat();
      if (ends[progress]) throw ends[progress];
    }
    // A slow heartbeat would also go to a second replica, and that copy could arrive after a newer one.
    const oneReplica = shop.client({ databases: {}, replicas: shop.cluster.replicas.slice(0, 1) });
    const saga = kind("dropped", {}, oneReplica).call("encode", encode);
    working(test, saga);
    assert.equal(await ending(saga.start(1)), "done");
    assert.deepEqual(seen, [0, 5, 10, 20]);
  });

  test("an open saga takes the signals that a later plan adds", async (test) => {
    const plan = (version, signal) =>
      kind("deployed", { version })
        .wait("change", { signals: [signal] })
        .call("update", (call) => call.goTo("change"));
    const [old, later] = [plan(1, "add"), plan(2, "remove")];
    const [stop, saga] = [working(test, old), await old.start(1)];
    await described(saga, ({ state }) => state === "waiting");
    await assert.rejects(saga.signal("remove"), Refused);
    await stop();
    working(test, later);
    await described(await later.start(2), ({ version }) => version === 2);
    for (const name of ["remove", "add"]) {
      await saga.signal(name);
      await described(saga, ({ results }) => results.change?.signal === name);
    }
  });

  test("the results of repeated visits have their own limit", async (test) => {
    const loop = kind("large").call("again", (call) => (call.goTo("again"), "x".repeat(16_000)));
    working(test, loop);
    const saga = await loop.start(1);
    assert.match(await stuck(saga), /1 MiB/);
    assert.equal((await saga.describe()).visit, 68);
    await saga.cancel();
    assert.equal(await ending(saga), "undone");
  });

  test("a heartbeat tells a call of a cancel, and the call is compensated after its end", async (test) => {
    const [began, events] = [gate(), []];
    async function encode(call) {
      began.open();
      // Nothing awaits these.
      const timer = setInterval(() => call.heartbeat(), 20);
      await once(call.signal, "abort").finally(() => clearInterval(timer));
      events.push(await call.heartbeat().catch(String));
      refuse();
    }
    const saga = kind("recalled").call("encode", encode, { undo: (call) => void events.push(call.givenUp) });
    working(test, saga);
    const handle = await saga.start(1);
    await began.then(() => handle.cancel());
    assert.equal(await ending(handle), "undone");
    assert.match(events.join(), /^TriumvirError: paths-recalled\/1 is to be undone: .*,true$/);
  });

  test("a worker that stops hands a call with heartbeats back", async (test) => {
    const [seen, sent] = [[], []];
    const ends = [new OutOfStock(), new Refused("no"), new Later(0, { progress: "own" })];
    async function encode(call) {
      const end = ends[seen.push(call.progress) - 1];
      let part = 0;
      try {
        for (; end && part < 1500; part++) await call.heartbeat([seen.length, part]).then(() => setTimeout(10));
      } catch (error) {
        if (/worker is stopping/.test(error.message) && call.signal.aborted) sent.push([seen.length, part]);
      }
      if (end) throw end;
    }
    const saga = kind("deploy").call("encode", encode, { attempts: 1 });
    const handle = await saga.start(1);
    for (const number of [1, 2, 3]) {
      const stop = working(test, saga, { concurrency: 1 });
      await described(handle, ({ progress }) => progress?.[0] === number);
      await stop();
      assert.deepEqual((await handle.describe()).failed, []);
    }
    working(test, saga);
    assert.equal(await ending(handle), "done");
    assert.deepEqual(seen, [undefined, sent[0], sent[1], "own"]);
  });

  test("a value that the cluster would refuse is fatal", async (test) => {
    const wrong = { "32 levels": shop.nest(33), "cannot hold": { "cut \ud83d": 1 } };
    const uses = {
      result: (_, value) => value,
      child: (call, value) => call.startChild("child", 1, value),
      heartbeat: (call, value) => call.heartbeat(value),
      later: (_, progress) => raise(new Later(0, { progress })),
    };
    const use = (call) => (call.input ? uses[call.input[0]](call, wrong[call.input[1]]) : shop.nest(32, []));
    const saga = kind("values").call("use", use);
    working(test, saga);
    for (const how of Object.keys(uses)) {
      for (const text of Object.keys(wrong)) {
        const found = await described(await saga.start(how + text, [how, text]), ({ error }) => error);
        assert.match(String(found.stuck), new RegExp(`cannot hold.*${text}|${text}.* exactly`));
        assert.equal(found.failed.length, 1);
      }
    }
    assert.deepEqual((await results(saga.start(1))).use, shop.nest(32, []));
  });

  test("`Later` is no failure, keeps its progress, and ends at a cancel or a deadline", async (test) => {
    const [seen, undone] = [[], []];
    function poll(call) {
      if (call.input) throw new Later(call.input, { progress: "asked" });
      seen.push([call.visit, call.failures, call.progress]);
      if (seen.length < 3) throw new Later(50, seen.length === 1 ? { progress: { job: 7 } } : {});
    }
    const undo = (call) => void undone.push([call.givenUp, call.progress]);
    const saga = kind("later").call("poll", poll, { attempts: 1, deadline: 2 * HOUR, undo });
    working(test, saga);
    assert.equal(await ending(saga.start("done")), "done");
    assert.deepEqual(seen, [[1, 0, undefined], ...Array(2).fill([1, 0, { job: 7 }])]);
    const cancelled = await saga.start("cancelled", HOUR);
    assert.equal((await described(cancelled, ({ state }) => state === "waiting")).progress, "asked");
    await cancelled.cancel();
    assert.deepEqual([await ending(cancelled), await ending(saga.start("late", 3 * HOUR))], ["undone", "undone"]);
    assert.deepEqual(undone, Array(2).fill([true, "asked"]));
  });

  test("a mistake in a choice makes the saga stuck, even if the function catches it", async (test) => {
    const many = (count, input) => (step) => Array.from({ length: count }, (_, i) => step.startChild("a", i, input));
    const mistakes = {
      unknown: [(step) => step.goTo("shipp"), /no step is named 'shipp', only \[choose, ship\]/],
      caught: [(step) => assert.throws(() => step.goTo()), /no step is named undefined/],
      ended: [(step) => (step.wakeAfter(1), step.end()), /cannot set a timer/],
      endless: [(step) => step.wakeAfter(Infinity), /up to 100 years/],
      invalid: [(step) => step.wakeAt(new Date("soon")), /Invalid Date/],
      key: [(step) => step.startChild("a", ".."), /a saga's key has/],
      twins: [(step) => [1, "1"].map((key) => step.startChild("a", key)), /two children are named a\/1/],
      many: [many(1001), /at most 1000 children/],
      large: [many(100, "x".repeat(16_000)), /1048576 bytes/],
      undo: [ignore, /a compensation cannot choose/],
    };
    const choose = (step) => void mistakes[step.sagaKey][0](step);
    const saga = kind("mistakes").step("choose", choose, { undo: (step) => step.end() });
    working(test, saga.step("ship", refuse));
    for (const [key, [, pattern]] of Object.entries(mistakes)) assert.match(await stuck(saga.start(key)), pattern);
    const beating = kind("beating").step("beat", (step) => step.heartbeat(), { attempts: 1 });
    working(test, beating);
    assert.equal(await ending(beating.start(1)), "undone");
    assert.match((await beating.handle(1).describe()).failed[0].error, /only a call sends heartbeats/);
  });

  test("a schedule starts a saga for each time", async (test) => {
    const inputs = new Map();
    const saga = kind("report").call("send", (call) => void inputs.set(call.sagaKey, call.input));
    working(test, saga);
    const given = { zone: "Asia/Kolkata", input: { format: "pdf" } };
    const { next_millis, ...schedule } = await saga.schedule("often", "* * * * * *", given);
    assert.deepEqual(schedule, { name: "paths-report/often", cron: "* * * * * *", ...given });
    assert.equal(next_millis === null, Boolean(fake));
    await saga.schedule("often", "* * * * * *", given);
    assert.deepEqual((await saga.schedules()).map(({ name }) => name), [schedule.name]);
    for (const at of fake ? [0, 1000] : []) fake.fire(saga.kind, "often", at);
    await until(() => inputs.size >= 2);
    for (let times = 0; times < 2; times++) await saga.unschedule("often");
    assert.deepEqual(await saga.schedules(), []);
    for (const [key, input] of inputs) {
      assert.match(key, /^often@\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\+05:30$/);
      assert.deepEqual(input, given.input);
    }
  });

  test("the end of a saga starts one of its history", async (test) => {
    const stored = {};
    const archive = kind("archive").call("store", (call) => void (stored[call.input.state] = call.input));
    const saga = kind("kept", { history: archive })
      .call("first", () => 1)
      .call("last", (call) => call.input || refuse());
    for (const one of [archive, saga]) working(test, one);
    for (const input of [true, false]) await saga.start(String(input), input);
    await until(() => stored.done && stored.undone);
    const { started_millis, ended_millis, timeline, ...rest } = stored.done;
    const same = { name: "paths-kept/true", state: "done", cause: null, parent: null };
    assert.deepEqual(rest, { ...same, input: true, results: { first: 1, last: true } });
    assert(started_millis <= ended_millis);
    const done = timeline.filter(({ kind }) => kind === "done").map(({ step, visit }) => step + visit);
    assert.deepEqual(done, ["first1", "last1"]);
    assert.match(stored.undone.cause, /no/);
  });
}

test("mistakes in waits, limits, signals and schedules are refused where they are made", async () => {
  const saga = kind("declared").wait("plain").wait("queue", { signals: ["add"] });
  for (const signals of [[], "add", ["a", "a"], ["a b"], ["plain"]]) {
    assert.throws(() => saga.wait("other", { signals }), Malformed);
  }
  assert.throws(() => saga.wait("add"), /name of a plain wait/);
  assert.throws(() => saga.join("all", { signals: ["a"] }), /the options are/);
  for (const options of [{ atOnce: 0 }, { perSecond: 100_001 }, { history: "a/b" }]) {
    assert.throws(() => client.saga("a", options), Malformed);
  }
  assert.throws(() => saga.call("a", ignore, { perSecond: 0.5 }), Malformed);
  for (const time of [Infinity, NaN, "1", undefined]) assert.throws(() => new Later(time), Malformed);
  assert.throws(() => new Later(1, { progress: "x".repeat(17_000) }), Malformed);
  for (const id of ["", 7, "é".repeat(101)]) await assert.rejects(saga.handle(1).signal("add", 1, { id }), Malformed);
  await assert.rejects(saga.signalOrStart(1, "add", 1, { start: {} }), /the options are/);
  await assert.rejects(saga.handle(1).signal("add", 1, { transaction: {} }), /none of `transact`/);
  await assert.rejects(saga.schedule("a b", "* * * * *"), Malformed);
  await assert.rejects(saga.schedule("a", { cron: "* * * * *" }), Malformed);
});

describe("paths behind a gateway", { concurrency: true }, () => {
  after(workersStopped);

  test("an attempt of an older cluster can use none of this", async (test) => {
    const own = await shop.behindGateway(test, async (_, forward) => {
      const [status, answer] = await forward();
      return [status, answer.saga ? { ...answer, visit: undefined } : { ...answer, next: undefined }];
    });
    const uses = {
      goTo: (call) => call.goTo("use"),
      child: (call) => call.startChild("a", 1),
      later: () => raise(new Later(1)),
      heartbeat: (call) => call.heartbeat(),
    };
    const saga = own.saga("paths-old").call("use", (call) => uses[call.sagaKey](call), { pause: HOUR });
    const stop = working(test, saga);
    for (const key of Object.keys(uses)) {
      const handle = await kind("old").start(key);
      assert.match((await described(handle, ({ error }) => error)).error, /needs feature level 9/);
    }
    await stop();
  });

  test("the refusals of older replicas name the feature level", async (test) => {
    const own = await shop.behindGateway(test, (_last, _forward, { url }) => {
      const detail = url.includes("/claims/") ? "unknown field `at_once`, expected `steps`" : `${url} does not exist`;
      return [400, { retry: "no", code: "TV0012", detail }];
    });
    const saga = own.saga("a", { atOnce: 1 }).call("a", ignore);
    for (const use of [() => saga.work(), () => saga.schedules(), () => saga.signalOrStart(1, "a")]) {
      await assert.rejects(use, /needs feature level 9/);
    }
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
