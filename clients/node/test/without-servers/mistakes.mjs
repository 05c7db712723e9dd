import assert from "node:assert/strict";
import { test } from "node:test";
import pg from "pg";
import { guarded, Malformed, Refused } from "triumvir";
import { ignore, newClient, serve } from "../helpers.mjs";

const triumvir = newClient();
// This pool never connects.
const registered = newClient({ databases: { stock: guarded(new pg.Pool()) } });

test("mistakes are refused where they are made", async (test) => {
  const saga = triumvir.saga("wrong").step("a", ignore);
  assert.throws(() => triumvir.saga("a/b"), Malformed);
  assert.throws(() => saga.step("a", ignore), /two steps/);
  assert.throws(() => saga.step("b", ignore, { compensate: ignore }), /the options are/);
  assert.throws(() => saga.wait("c", { within: 0 }), /above 0/);
  await assert.rejects(saga.start(".."), Malformed);
  await assert.rejects(saga.start(1, "x".repeat(20_000)), /store it elsewhere/);
  const denial = JSON.stringify({ retry: "no", title: "not permitted" });
  const denied = newClient({ replicas: [await serve(test, (_, response) => response.writeHead(403).end(denial))] });
  await assert.rejects(denied.saga("order").step("a", ignore).work(), /not permitted/);
});

test("mistakes in plans and workers are refused at once", async () => {
  const saga = registered.saga("mistaken").step("a", ignore);
  for (const version of [0, 1.5, "1", 2 ** 32]) assert.throws(() => triumvir.saga("a", { version }), Malformed);
  for (const options of [{ attempts: 0 }, { attempts: 1e7 }, { deadline: -1 }, { pause: 1e8 }, { pauseMax: NaN }]) {
    assert.throws(() => saga.call("b", ignore, options), Malformed);
  }
  assert.throws(() => saga.elsewhere("b"), /needs the option `version`/);
  assert.throws(() => saga.elsewhere("b", { pivot: true }), /no options/);
  assert.throws(() => saga.local("b", ignore), Refused);
  assert.throws(() => saga.local("b", "stock", ignore, { isolation: "none" }), /isolation must be/);
  for (const options of [{ lease: 499 }, { lease: 1e6 }, { worker: "" }, { worker: "é".repeat(65) }]) {
    await assert.rejects(registered.saga("mistaken").step("a", ignore).work(options), Malformed);
  }
  await assert.rejects(saga.local("b", "other", ignore).work(), /other is not registered/);
});
