// These tests cover branches, timers, queued signals and children.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Refused } from "triumvir";
import { described, ending, gate, ignore, OutOfStock, raise, working } from "../helpers.mjs";
import { client, HOUR, kind, queued, refuse, results, stuck } from "./world.mjs";

export function declareCourses() {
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
    await rolledBack(() => client.independent(() => handle.signal("say", "at once")));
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
        () => client.independent(() => saga.cancel()).then(ignore),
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
}
