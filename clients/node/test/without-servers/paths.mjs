import assert from "node:assert/strict";
import { test } from "node:test";
import { Later, Malformed } from "triumvir";
import { ignore, newClient } from "../helpers.mjs";

test("mistakes in waits, limits, signals and schedules are refused where they are made", async () => {
  const client = newClient();
  const saga = client.saga("declared").wait("plain").wait("queue", { signals: ["add"] });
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
