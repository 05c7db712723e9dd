// What support and operations need from sagas: cancels, schedules, searches and traces. These tests need only the binary.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { context, propagation, ROOT_CONTEXT } from "@opentelemetry/api";
import { Refused } from "triumvir";
import { ending, ignore, newClient, serve, serverFor, working } from "./helpers.mjs";

const HOUR = 3_600_000;

test("the retry of a cancel spares the successor", async (test) => {
  const server = await serverFor(test);
  const cart = newClient().saga("cart").wait("gate").wait("change", { signals: ["add"] });
  server.work(cart);
  const saga = await cart.start(1, "first");
  await server.advance(0);
  let requests = 0;
  const relay = await serve(test, async (request, response) => {
    const forwarded = { method: "POST", headers: { "content-type": "application/json" }, body: await text(request) };
    const answer = await fetch(`http://${server.replicas[0]}${request.url}`, forwarded);
    if (requests++) return response.writeHead(answer.status).end(await answer.text());
    await ending(saga);
    await cart.signalOrStart(1, "add", null, { input: "second" });
    await server.advance(0);
    response.destroy();
  });
  const lossy = newClient({ replicas: [relay] }).saga("cart").handle(1);
  await lossy.cancel();
  const { input, state, cancel } = await saga.describe();
  assert.deepEqual([input, state, cancel], ["second", "waiting", null]);
  assert.equal((await lossy.cancel()).cancel, "accepted");
  assert.equal(await ending(saga), "undone");
});

test("the policies and the pause of a schedule", async (test) => {
  const [server, job] = [await serverFor(test), newClient().saga("job").wait("end")];
  server.work(job);
  const later = () => server.advance(3 * HOUR).then(() => job.find());
  const declare = (options) => job.schedule("hourly", "0 * * * *", options);
  await declare({ overlap: "skip", catchUp: 600_000 });
  const [{ name }, ...others] = await later();
  assert.deepEqual(others, []);
  assert.equal((await job.pauseSchedule("hourly")).paused, true);
  const { overlap, catch_up_millis, paused, last, left_out_millis } = await declare();
  assert.deepEqual([overlap, catch_up_millis, paused, last, left_out_millis > 0], ["skip", 600_000, true, name, true]);
  await job.handle(name.split("/")[1]).signal("end");
  assert.equal((await later()).length, 1);
  assert.equal((await job.resumeSchedule("hourly")).paused, false);
  assert.equal((await later()).length, 2);
  await assert.rejects(job.pauseSchedule("missing"), Refused);
  for (const wrong of [{ overlap: "never" }, { catchUp: 1 }, { catchUp: NaN }]) await assert.rejects(declare(wrong), Refused);
});

test("sagas are found by the beginning of their keys, newest first", async (test) => {
  const [server, order, prefix] = [await serverFor(test), newClient().saga("order").wait("end"), "ann+é &/"];
  server.work(order);
  for (const key of [`${prefix}2`, "bob", `${prefix}3`, `${prefix}1`]) {
    await order.start(key);
    await server.advance(1000);
  }
  await order.handle(`${prefix}3`).signal("end");
  await server.advance(0);
  let page = [];
  for (const expected of [["1 waiting", "3 done"], ["2 waiting"], []]) {
    page = await order.find({ prefix, limit: 2, after: page.at(-1) });
    assert.deepEqual(page.map(({ name, state }) => `${name.at(-1)} ${state}`), expected);
  }
  await assert.rejects(order.find({ limit: 1001 }), /limit/);
  for (const wrong of ["ann", { prefix: null }, { after: order.handle("bob") }]) await assert.rejects(order.find(wrong), TypeError);
});

test("a step runs in the trace of its saga's start", async (test) => {
  const [storage, key, parent] = [new AsyncLocalStorage(), Symbol(), "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"];
  context.setGlobalContextManager({
    active: () => storage.getStore() ?? ROOT_CONTEXT,
    with: (active, work) => storage.run(active, work),
    disable: ignore,
  });
  propagation.setGlobalPropagator({
    inject: (active, carrier, setter) => active.getValue(key) && setter.set(carrier, "traceparent", active.getValue(key)),
    extract: (active, carrier, getter) => active.setValue(key, getter.get(carrier, "traceparent")),
  });
  test.after(() => [context, propagation, storage].forEach((one) => one.disable()));
  const [server, client, seen] = [await serverFor(test), newClient(), {}];
  const look = async (step) => {
    if (step.sagaKey === "start") await order.start("byStep", null, { transaction: step });
    seen[step.sagaKey] = [step.traceparent, context.active().getValue(key)];
  };
  const order = client.saga("order").step("look", look).wait("end");
  server.attach(client);
  await context.with(ROOT_CONTEXT.setValue(key, parent), async () => {
    await order.start("start");
    await order.signalOrStart("signal", "end");
    await client.transact((transaction) => order.start("bound", null, { transaction }));
  });
  await order.start("none");
  // The one slot must not carry a trace over to the next saga.
  working(test, order, { concurrency: 1 });
  await server.advance(0);
  const traced = [parent, parent];
  assert.deepEqual(seen, { start: traced, signal: traced, bound: traced, byStep: traced, none: [undefined, undefined] });
});
