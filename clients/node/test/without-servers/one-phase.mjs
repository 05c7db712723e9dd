import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Malformed } from "triumvir";
import { newClient, serve } from "../helpers.mjs";

const KEY = "01900000-0000-8000-8000-000000000000";
const contents = (path) => readFileSync(new URL(path, import.meta.url));

test("the package has the original statements of one-phase commits", () => {
  const original = contents("../../../one-phase.json");
  assert(contents("../../src/markers/one-phase.json").equals(original));
  // The compiler indents them anew.
  assert.deepEqual(JSON.parse(contents("../../dist/markers/one-phase.json")), JSON.parse(original));
});

test("`onePhase` is true or false", () => {
  assert.throws(() => newClient({ onePhase: "false" }), /onePhase is true or false/);
});

test("the cluster is not asked about the id of a one-phase commit", async (test) => {
  const asked = [];
  const replicas = [await serve(test, ({ url, socket }) => (asked.push(url), socket.destroy()))];
  const client = newClient({ databases: { orders: {} }, replicas, patience: 0 });
  await assert.rejects(client.abort(`stock/${KEY}`), /stock is not registered/);
  await assert.rejects(client.abort(`orders/${KEY}`, [], { signal: AbortSignal.abort() }), { name: "AbortError" });
  for (const id of [KEY, `orders/${KEY.replace("-8", "-7")}`, `orders/${KEY}'; --`, `a/orders/${KEY}`]) {
    await assert.rejects(client.abort(id), Malformed);
  }
  assert.throws(() => client.join(`orders/${KEY}`), Malformed);
  assert.deepEqual(asked, []);
});
