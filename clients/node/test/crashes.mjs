// A worker is killed or paused at each point of a local step, also while the saga is cancelled. The step's timeout is
// five minutes, so only the end of its lease lets another worker go on.

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { client, cluster, described, ending, newPool, query, until, workersStopped, working } from "./shop.mjs";
import { declare } from "./victim.mjs";

const POINTS = ["work", "marker", "commit", "report", "refusal"];

/** The saga's end, and the effects. The other worker never refuses, so only a marker can tell it to. */
function expected({ point, isCancelled }, signal) {
  if (point === "refusal") return ["undone"];
  if (!isCancelled) return ["done", "reserve"];
  const hasCommitted = point === "report" || (point === "commit" && signal === "SIGSTOP");
  return hasCommitted ? ["undone", "release", "reserve"] : ["undone"];
}

describe("a local step", { concurrency: true }, () => {
  const own = newPool("orders", "app", 20);
  const other = client({ databases: { own } });
  before(async () => {
    await query("orders", "drop table if exists effects");
    await query("orders", "create table effects (kind varchar(64), what varchar(64))");
  });
  after(() => workersStopped().then(() => own.end()));

  for (const signal of ["SIGKILL", "SIGSTOP"]) {
    test(`takes effect as its saga's end says, after ${signal} at each point`, async (test) => {
      const cases = POINTS.flatMap((point) =>
        [false, true].map((isCancelled) => {
          const kind = `${signal}-${point}-${isCancelled ? "cancelled" : "open"}`;
          const saga = declare(other, kind);
          return { point, isCancelled, kind, saga, handle: saga.handle(1) };
        }),
      );
      const victim = fork(new URL("victim.mjs", import.meta.url), [cluster.replicas, ...cases.map(({ kind }) => kind)]);
      const [exit, reached] = [once(victim, "exit"), new Set()];
      victim.on("message", (kind) => reached.add(kind));
      test.after(() => victim.kill("SIGKILL"));
      await Promise.all(cases.map(({ saga }) => saga.start(1)));
      await until(() => reached.size === cases.length);
      victim.kill(signal);
      await Promise.all(cases.map(({ handle, isCancelled }) => (isCancelled ? handle.cancel() : handle.signal("go"))));
      for (const { saga } of cases) working(test, saga, { concurrency: 1 });
      if (signal === "SIGSTOP") {
        // The marker that is not committed keeps the other worker waiting. All other sagas end during the pause.
        const isTakenOver = ({ failures, worker }) => failures && worker?.endsWith(`:${process.pid}`);
        await Promise.all(
          cases.map(({ point, handle }) => (point === "commit" ? described(handle, isTakenOver) : ending(handle))),
        );
        victim.kill("SIGCONT");
        victim.send("go on");
      }
      assert.deepEqual(await exit, signal === "SIGSTOP" ? [0, null] : [null, signal]);
      for (const one of cases) {
        const end = await ending(one.handle);
        const effects = await query("orders", `select what from effects where kind = '${one.kind}' order by what`);
        assert.deepEqual([one.kind, end, ...effects.map(({ what }) => what)], [one.kind, ...expected(one, signal)]);
      }
    });
  }
});
