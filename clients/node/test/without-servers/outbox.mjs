import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { context, propagation, ROOT_CONTEXT } from "@opentelemetry/api";
import { Conflict, outbox } from "triumvir";
import { ending, fakeFor, ignore, newClient, working } from "../helpers.mjs";
import { RELAYED, writeThree } from "../outbox-rows.mjs";

describe("the outbox", () => {
  test("gives messages the trace context", async (test) => {
    const fake = fakeFor(test);
    const given = Object.entries({ traceparent: "00-a-b-01", tracestate: "a\nb", baggage: "secret" });
    context.setGlobalContextManager({ active: () => ROOT_CONTEXT, disable: ignore });
    propagation.setGlobalPropagator({ inject: (_, to, { set }) => given.forEach((pair) => set(to, ...pair)) });
    test.after(() => [context, propagation].forEach((one) => one.disable()));
    const headers = [undefined, { kind: "book" }, { Traceparent: "own" }];
    await outbox({}).publish("events", ...headers.map((headers) => ({ to: "a", data: 1, headers })));
    assert.deepEqual(
      fake.relayed[0].publish.map(({ headers }) => headers),
      [{ traceparent: "00-a-b-01" }, { traceparent: "00-a-b-01", kind: "book" }, { Traceparent: "own" }],
    );
  });

  test("of a mock delivers no row before its time", async (test) => {
    const fake = fakeFor(test);
    await outbox({}, { notBefore: new Date(Date.now() + 7_200_000) }).start("order", "later");
    await outbox({}, { notBefore: new Date(0) }).start("order", "past");
    await fake.advance(3_600_000);
    assert.deepEqual([...fake.started.keys()], ["order/past"]);
    await fake.advance(3_600_000);
    assert.deepEqual([...fake.started.keys()], ["order/past", "order/later"]);
  });

  test("takes only a Date as its time", () => {
    for (const options of [{ notBefore: 5 }, { notBefore: new Date(NaN) }, { at: new Date() }, new Date(), Date.now()]) {
      assert.throws(() => outbox({}, options), /notBefore/);
    }
    assert.equal([{}, {}].map(outbox).length, 2);
    assert.equal(Array.from(new Set([{}, {}]), outbox).length, 2);
  });

  test("of a mock starts and signals a fake saga when its transaction commits", async (test) => {
    const [fake, own] = [fakeFor(test), newClient({ databases: { orders: {} } })];
    const order = own.saga("order").wait("paid");
    working(test, order);
    fake.fail("commit", new Conflict("a lock"));
    await own.transact((t) => t.at("orders", writeThree));
    assert.deepEqual([fake.relayed, await ending(order.handle("a/'b"))], [RELAYED, "done"]);
    await assert.rejects(outbox({}).signal("order", "other", "paid"), /no saga/);
    await assert.rejects(outbox(Promise.resolve()).start("order", 1), /no promise/);
  });
});
