// The sentences of released replicas, and the fields that the package makes of them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fakeFor, newClient, serve } from "../helpers.mjs";

async function answered(test, status, answer) {
  const replica = await serve(test, (_, response) => response.writeHead(status).end(JSON.stringify(answer)));
  return newClient({ replicas: [replica], patience: 0 }).saga("cart").handle(1).describe().catch((error) => error.answer);
}

test("the problems of released replicas get their reasons, and those of today keep theirs", async (test) => {
  for (const [code, detail, reason, field] of [
    ["TV0012", "unknown field `worker`, expected `steps`", "unknown-field", "worker"],
    ["TV0012", "unknown variant `local`, expected one of `step`, `call`, `wait`", "unknown-variant", "local"],
    ["TV0012", "/v1/markers does not exist", "unknown-path"],
    ["TV0012", "`result` has a duplicate key", "bad-result"],
    ["TV0012", "`otherwise` needs `within`", "feature-level"],
    ["TV0001", "sagas need feature level 7: all replicas must be upgraded, and answer once", "feature-level"],
    ["TV0065", "cart/1: its queue is full: it holds 256 signals with 64 KiB at most", "queue-full"],
    ["TV0065", "cart/1: it is about to end, and the signal can only then start a new one", "saga-ending"],
    ["TV0063", "cart/1 does not exist"],
  ]) {
    const problem = { code, detail, retry: code === "TV0001" ? "same-request" : "no" };
    const found = await answered(test, 400, problem);
    assert.deepEqual([found.reason, found.field], [reason, field]);
    assert.equal((await answered(test, 400, { ...problem, reason: "newer" })).reason, "newer");
  }
});

test("a released replica says in a sentence that a step took effect", async (test) => {
  const tookEffect = async (saga) => (await answered(test, 200, { state: "stuck", ...saga })).took_effect;
  const stuck = "too large. The step itself has taken effect";
  const sagas = [{ stuck }, { stuck, took_effect: false }, { stuck: "too large" }];
  assert.deepEqual(await Promise.all(sagas.map(tookEffect)), [true, false, undefined]);
});

test("released replicas and the fake clearly refuse what needs feature level 12", async (test) => {
  const replica = await serve(test, ({ method, url }, response) => {
    const detail = method === "POST" ? `${url} does not exist` : "unknown field `newer`";
    response.writeHead(400).end(JSON.stringify({ code: "TV0012", retry: "no", detail }));
  });
  const report = newClient({ replicas: [replica] }).saga("report");
  const uses = [
    () => report.schedule("a", "* * * * *", { overlap: "skip" }),
    () => report.schedule("a", "* * * * *", { catchUp: 1000 }),
    () => report.pauseSchedule("a"),
    () => report.resumeSchedule("a"),
    () => report.find(),
  ];
  for (const use of uses) await assert.rejects(use, /needs feature level 12/);
  fakeFor(test);
  for (const use of uses) await assert.rejects(use, /newer than the fake/);
});
