// A cluster and the test server run the tests in this directory, one after the other.

import assert from "node:assert/strict";
import { Refused } from "triumvir";
import { described, ending, newClient, raise } from "../helpers.mjs";

export let client;

/** Lets the following tests use these replicas. */
export function enter(replicas) {
  client = newClient({ replicas });
}

export const HOUR = 3_600_000;
export const refuse = () => raise(new Refused("no"));
export const stuck = async (saga) => (await described(await saga, ({ state }) => state === "stuck")).stuck;
export const results = async (saga) => {
  assert.equal(await ending(saga), "done");
  return (await (await saga).describe()).results;
};
export const queued = async (saga, count) =>
  (await described(saga, ({ queued }) => queued.length >= count)).queued.map(({ value }) => value);

/** On a busy machine, a heartbeat can take longer than the few seconds that it has. */
export function awaitHeartbeats(test) {
  const timeout = AbortSignal.timeout.bind(AbortSignal);
  test.mock.method(AbortSignal, "timeout", (millis) => timeout(Math.max(millis, 90_000)));
}

/** However busy the machine is, no attempt runs out of time. */
export function kind(name, options, through = client) {
  const saga = through.saga(`paths-${name}`, options);
  for (const method of ["step", "call"]) {
    const add = saga[method].bind(saga);
    saga[method] = (step, run, given) => add(step, run, { timeout: 300_000, pause: 1, ...given });
  }
  return saga;
}
