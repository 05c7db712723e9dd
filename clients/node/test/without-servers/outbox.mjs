import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { context, propagation, ROOT_CONTEXT } from "@opentelemetry/api";
import { outbox } from "triumvir";
import { ignore } from "../helpers.mjs";

describe("the outbox", () => {
  test("gives messages the trace context", async (test) => {
    const rows = [];
    const connection = { getTypeParser: ignore, query: async (_, [, part]) => rows.push(JSON.parse(part)) };
    const given = Object.entries({ traceparent: "00-a-b-01", tracestate: "a\nb", baggage: "secret" });
    context.setGlobalContextManager({ active: () => ROOT_CONTEXT, disable: ignore });
    propagation.setGlobalPropagator({ inject: (_, to, { set }) => given.forEach((pair) => set(to, ...pair)) });
    test.after(() => [context, propagation].forEach((one) => one.disable()));
    const headers = [undefined, { kind: "book" }, { Traceparent: "own" }];
    await outbox(connection).publish("events", ...headers.map((headers) => ({ to: "a", data: 1, headers })));
    assert.deepEqual(
      rows[0].publish.map(({ headers }) => headers),
      [{ traceparent: "00-a-b-01" }, { traceparent: "00-a-b-01", kind: "book" }, { Traceparent: "own" }],
    );
  });

  test("takes only a Date as its time", () => {
    for (const options of [{ notBefore: 5 }, { notBefore: new Date(NaN) }, { at: new Date() }, new Date(), Date.now(), 0]) {
      assert.throws(() => outbox({}, options), /notBefore/);
    }
  });
});
