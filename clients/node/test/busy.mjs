// Steps that block the event loop for longer than a lease. The worker has a process of its own.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { blockingRuns, cluster, nextNumber } from "./shop.mjs";

describe("a call that blocks the event loop", { concurrency: true }, () => {
  const runs = (...rest) => blockingRuns({ replicas: cluster.replicas }, `busy-${nextNumber()}`, ...rest);

  test("runs once, and so does one whose claim is answered meanwhile", async () => {
    assert.deepEqual(await runs(["a", "b"]), ["a", "b"]);
  });

  test("runs once in a process that may start no thread", async () => {
    assert.deepEqual(await runs(["a"], ["--permission", "--allow-fs-read=*", "--allow-net"]), ["a"]);
  });
});
