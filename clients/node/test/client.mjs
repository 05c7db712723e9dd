import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { context, propagation, ROOT_CONTEXT } from "@opentelemetry/api";
import * as imported from "triumvir";
import { LocalCluster } from "triumvir/testing";
import { behindGateway, client, cluster, ignore, OutOfStock, raise, triumvir, until } from "./shop.mjs";

const put = (t) => t.add("keys", { operations: [{ put: { key: t.id, value: "1" } }] });

test("wrong settings are refused at once", async () => {
  for (const options of [{ replicas: [] }, { replicas: ["a"] }, { patience: NaN }, { credentials: "none" }, { x: 1 }]) {
    assert.throws(() => client(options), TypeError);
  }
  await assert.rejects(triumvir.transact(ignore, AbortSignal.abort()), /the options are/);
  await assert.rejects(triumvir.transact(assert.fail, { signal: AbortSignal.abort() }), { name: "AbortError" });
  await assert.rejects(LocalCluster.start({ orders: "nonsense" }), /does not start: .*nonsense/s);
});

test("TRIUMVIR_REPLICAS may have the gRPC ports", async (test) => {
  const warnings = [];
  const configured = client({ replicas: undefined, logger: { warn: (line) => warnings.push(line) } });
  process.env.TRIUMVIR_REPLICAS = cluster.replicas.map((one) => one.replace(/\d+$/, (port) => port - 100)).join();
  test.after(() => delete process.env.TRIUMVIR_REPLICAS);
  await configured.transact(put);
  assert(!warnings[0]?.includes(`${process.env.TRIUMVIR_REPLICAS.split(",")[0]} has not answered`));
});

test("only the attempt that commits calls its hooks, and their failure is not retried", async () => {
  const [ids, called] = [[], []];
  const work = (t) => {
    put(t);
    t.onCommit(() => (called.push(t.id, t.firstAttempt), raise()));
    if (ids.push(t.id) === 1) raise();
  };
  const retrying = client({ retryOn: () => true });
  const error = await retrying.transact(work).catch((error) => error);
  assert.deepEqual([error.triumvirOutcome, error.triumvirId, called], ["committed", ids.at(-1), [ids.at(-1), ids[0]]]);
  ids.length = 0;
  await assert.rejects(retrying.begin(work), OutOfStock);
});

test("a commit needs one request, on a kept connection", async (test) => {
  let seen = [];
  const counted = await behindGateway(test, (call, forward, { socket }) => (seen.push({ call, socket }), forward()));
  // Once a minute, it reads the cluster's clock.
  await until(async () => {
    seen = [];
    await counted.transact(put);
    await counted.transact(put);
    return seen.length === 2 && seen[0].socket === seen[1].socket;
  });
});

test("the commit carries the trace context of its caller", async (test) => {
  const [storage, key, seen] = [new AsyncLocalStorage(), Symbol(), {}];
  const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
  context.setGlobalContextManager({ active: () => storage.getStore() ?? ROOT_CONTEXT, disable: ignore });
  propagation.setGlobalPropagator({
    inject(active, carrier, setter) {
      setter.set(carrier, "traceparent", active.getValue(key));
      setter.set(carrier, "baggage", "a\r\nb: c");
    },
  });
  test.after(() => [context, propagation, storage].forEach((one) => one.disable()));
  const traced = await behindGateway(test, (call, forward, { headers }) => ((seen[call] = headers), forward()));
  await storage.run(ROOT_CONTEXT.setValue(key, traceparent), () => traced.transact(put));
  assert.deepEqual([seen.commit.traceparent, seen.commit.baggage], [traceparent, undefined]);
});

test("mTLS", async (test) => {
  const cwd = await mkdtemp(join(tmpdir(), "triumvir-"));
  let server, exit, replicas;
  test.after(async () => {
    server?.kill("SIGKILL");
    await exit;
    await rm(cwd, { recursive: true });
  });
  for (const name of ["ours", "theirs"]) {
    await promisify(execFile)("triumvir", ["cert", "init", name, "--replicas=1=127.0.0.1", "--clients=web"], { cwd });
  }
  const start = (name, patience) => {
    const options = { replicas, patience, credentials: name && join(cwd, name, "client-web") };
    return client(options).transact((transaction) => client(options).saga("order").start(1, null, { transaction }));
  };
  await until(async () => {
    // It ends if its port is in use.
    if (server?.exitCode !== null) {
      const port = randomInt(23000, 23900);
      const args = ["server", "--replica=1", `--initial-cluster=1=127.0.0.1:${port}`, "--tls=ours/replica-1"];
      // A replica refuses variables of other tests, such as TRIUMVIR_TEST_POSTGRES.
      server = spawn("triumvir", args, { cwd, env: { PATH: process.env.PATH }, stdio: ["ignore", "ignore", "inherit"] });
      [exit, replicas] = [once(server, "exit"), [`127.0.0.1:${port + 100}`]];
    }
    return start("ours", 1000).catch(ignore);
  });
  await assert.rejects(start("theirs", 0), imported.Unavailable);
  await assert.rejects(start(undefined, 0), imported.TriumvirError);
});
