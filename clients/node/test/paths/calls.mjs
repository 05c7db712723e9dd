// These tests cover heartbeats, the limits of values, schedules and history.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Later, Refused } from "triumvir";
import { described, ending, gate, ignore, nest, OutOfStock, raise, until, working } from "../helpers.mjs";
import { awaitHeartbeats, HOUR, kind, refuse, results, stuck } from "./world.mjs";

export function declareCalls() {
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
    awaitHeartbeats(test);
    const seen = [];
    const ends = { 0: new OutOfStock(), 5: new Later(0), 10: new Later(0, { progress: 20 }) };
    async function encode({ progress = 0, heartbeat }) {
      seen.push(progress);
      for (let part = 1; part <= 5; part++) await heartbeat(progress + part);
      await heartbeat();
      if (ends[progress]) throw ends[progress];
    }
    const saga = kind("dropped").call("encode", encode);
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
    const wrong = { "32 levels": nest(33), "cannot hold": { "cut \ud83d": 1 } };
    const uses = {
      result: (_, value) => value,
      child: (call, value) => call.startChild("child", 1, value),
      heartbeat: (call, value) => call.heartbeat(value),
      later: (_, progress) => raise(new Later(0, { progress })),
    };
    const use = (call) => (call.input ? uses[call.input[0]](call, wrong[call.input[1]]) : nest(32, []));
    const saga = kind("values").call("use", use);
    working(test, saga);
    for (const how of Object.keys(uses)) {
      for (const text of Object.keys(wrong)) {
        const found = await described(await saga.start(how + text, [how, text]), ({ error }) => error);
        assert.match(String(found.stuck), new RegExp(`cannot hold.*${text}|${text}.* exactly`));
        assert.equal(found.failed.length, 1);
      }
    }
    assert.deepEqual((await results(saga.start(1))).use, nest(32, []));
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
    const policies = { overlap: "allow", catch_up_millis: null, paused: false, last: null, left_out_millis: null };
    assert.deepEqual(schedule, { name: "paths-report/often", cron: "* * * * * *", ...given, ...policies });
    assert(Number.isInteger(next_millis));
    await saga.schedule("often", "* * * * * *", given);
    assert.deepEqual((await saga.schedules()).map(({ name }) => name), [schedule.name]);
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
