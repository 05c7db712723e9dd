// The values of sagas. These tests need only the binary.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Later } from "triumvir";
import { ending, nest, newClient, raise, serverFor } from "./helpers.mjs";

class Money {
  #cents = 250;
  currency = "EUR";
  get cents() {
    return this.#cents;
  }
}

class Price extends Money {
  toJSON() {
    return `${this.cents} ${this.currency}`;
  }
}

class Payment {
  id = 2n ** 64n;
  at = new Date(0);
  prices = [new Price()];
}

test("instances of classes are values, unless their data would be lost", async (test) => {
  const [server, client, sent, seen] = [await serverFor(test), newClient(), new Payment(), []];
  const child = client.saga("child").call("echo", (call) => call.input);
  const order = client.saga("order").call("charge", (call) => (call.startChild(child, 1, sent), sent));
  order.wait("paid").join("all").call("check", (call) => {
    if (!call.progress) throw new Later(0, { progress: sent });
    seen.push(call.input, call.progress, call.resultOf("charge"), call.resultOf("paid"), ...call.resultOf("all"));
  });
  server.work(order, child);
  assert.equal(await ending(order.signalOrStart(1, "paid", sent, { input: sent })), "done");
  seen.push((await order.schedule("yearly", "0 0 1 1 *", { input: sent })).input);
  assert.deepEqual(seen, Array(6).fill({ id: "18446744073709551616", at: "1970-01-01T00:00:00.000Z", prices: ["250 EUR"] }));
  const hidden = [new Money(), new (class {})(), new Map([[1, 2]]), new Set([1]), Object.assign(new Error("a"), { code: 1 })];
  for (const value of [...hidden, Buffer.from("a"), Promise.resolve(), new Date(NaN), NaN]) {
    await assert.rejects(order.start(2, { value }), /cannot hold/);
  }
});

test("a call whose result or choice cannot be sent has taken effect", async (test) => {
  const endings = {
    deep: () => nest(33),
    hook: () => ({ toJSON: () => raise() }),
    choice: (call) => call.goTo("missing"),
    caught: (call) => assert.throws(() => call.goTo("missing")),
    timer: (call) => (call.end(), call.wakeAfter(1)),
    child: (call) => call.startChild("child", 1, new Map()),
  };
  const [server, refunds] = [await serverFor(test), []];
  const undo = (call) => refunds.push(call.sagaKey);
  const order = newClient().saga("order").call("charge", (call) => endings[call.sagaKey](call), { undo, timeout: 60_000 });
  server.work(order);
  for (const key of Object.keys(endings)) {
    const saga = await order.start(key);
    await server.advance(0);
    assert.equal((await saga.describe()).took_effect, true, key);
    await saga.cancel();
    assert.equal(await ending(saga), "undone");
  }
  assert.deepEqual(refunds, Object.keys(endings));
});

test("a signal leaves room for the results of steps", async (test) => {
  const [server, large] = [await serverFor(test), "x".repeat(10_000)];
  const order = newClient().saga("order").wait("paid").call("ship", () => large);
  server.work(order);
  const saga = await order.signalOrStart(1, "paid", large);
  await server.advance(0);
  assert.equal((await saga.describe()).state, "done");
});
