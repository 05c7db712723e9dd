// These helpers need no server.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { Triumvir } from "triumvir";
import { TestServer } from "triumvir/testing";

export const warnings = [];
const logger = { warn: (message) => warnings.push(message) };
export const newClient = (options) => new Triumvir({ logger, ...options });

export const mistake = (message) => ({ name: "NotPrepared", message });
/** Libraries wrap the errors of drivers. */
export const saying = (pattern) => (error) =>
  pattern.test(`${error.message} ${(error.cause ?? error.original)?.message}`);
export const ignore = () => {};
export const nest = (levels, value = 1) => (levels ? [nest(levels - 1, value)] : value);
export class OutOfStock extends Error {}

export function raise(error = new OutOfStock()) {
  throw error;
}

/** A promise with the method `open`, which resolves it. */
export function gate() {
  const { promise, resolve: open } = Promise.withResolvers();
  return Object.assign(promise, { open });
}

export async function until(probe) {
  const end = performance.now() + 90_000;
  while (!(await probe())) {
    assert(performance.now() < end, `this does not happen: ${probe}`);
    await setTimeout(5);
  }
}

const workers = [];

/** Runs a worker until the test ends. Returns the function that stops it sooner. A busy machine ends no lease. */
export function working(test, saga, options) {
  const controller = new AbortController();
  const worker = saga.work({ concurrency: 2, lease: 60_000, ...options, signal: controller.signal });
  workers.push(worker);
  // Its last claim takes up to a second, for which the next test need not wait.
  test.after(() => controller.abort());
  return () => (controller.abort(), worker);
}

/** In another process, ends a saga for each key, whose call blocks for two leases. Returns the key of each run. */
export async function blockingRuns(options, kind, keys, flags = []) {
  const program = `
    const [{ Triumvir }, [options, kind, keys], runs] = [require("triumvir"), JSON.parse(process.argv[1]), []];
    const render = (call) => (runs.push(call.sagaKey), Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000));
    const [saga, stop] = [new Triumvir(options).saga(kind).call("render", render, { timeout: 60000 }), new AbortController()];
    Promise.all(keys.map((key) => saga.start(key))).then(async (started) => {
      saga.work({ signal: stop.signal }).then(() => console.log(JSON.stringify(runs.sort())));
      await Promise.all(started.map((one) => one.wait()));
      stop.abort();
    });`;
  const args = [...flags, "--eval", program, JSON.stringify([options, kind, keys])];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: new URL("..", import.meta.url) });
  return JSON.parse(stdout);
}

export const workersStopped = () => Promise.all(workers);
export const ending = async (saga) => (await saga).wait({ signal: AbortSignal.timeout(90_000) });

/** The first description of a saga that `fits`. */
export async function described(saga, fits) {
  let found;
  await until(async () => fits((found = await saga.describe())) || setTimeout(50));
  return found;
}

/** Starts an HTTP server for one test, and returns its address. */
export async function serve(test, handle) {
  const server = createServer(handle).listen(0, "127.0.0.1");
  server.keepAliveTimeout = 0;
  await once(server, "listening");
  test.after(() => server.close().closeAllConnections());
  return `127.0.0.1:${server.address().port}`;
}

export async function serverFor(test, participants) {
  const server = await TestServer.start(participants);
  test.after(() => server.stop());
  return server;
}

export function setEnvironment(test, variables) {
  const before = { ...process.env };
  Object.assign(process.env, variables);
  test.after(() =>
    Object.keys(variables).forEach((name) =>
      name in before ? (process.env[name] = before[name]) : delete process.env[name],
    ),
  );
}
