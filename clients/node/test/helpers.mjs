// These helpers need no server.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
import { Triumvir } from "triumvir";
import { Fake } from "triumvir/testing";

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
  let open;
  const promise = new Promise((resolve) => (open = resolve));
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

export function fakeFor(test) {
  const fake = Fake.start();
  test.after(() => fake.stop());
  return fake;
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
