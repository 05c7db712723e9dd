// These tests of `TestServer` need only the binary.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Unavailable } from "triumvir";
import { TestServer } from "triumvir/testing";
import { ignore, mistake, newClient, raise, serverFor, setEnvironment } from "./helpers.mjs";

const DAY = 86_400_000;

test("a year of a monthly subscription", async (test) => {
  const [server, charges] = [await serverFor(test), []];
  const subscription = newClient().saga("subscription");
  subscription.call("charge", (call) => {
    charges.push(call.now);
    call.goTo("charge");
    call.wakeAfter(30 * DAY);
  });
  server.work(subscription);
  await subscription.start("ann");
  const now = await server.advance(365 * DAY);
  const days = [...charges, now].map((time) => Math.round((time - charges[0]) / DAY));
  assert.deepEqual(days, [...Array.from({ length: 13 }, (_, month) => 30 * month), 365]);
  await server.stop();
});

test("the clock passes schedules and pauses, and names a step that stays due", async (test) => {
  const [server, client, sent] = [await serverFor(test), newClient(), []];
  const send = (call) => (call.failures ? sent.push(call.sagaKey) : raise());
  const report = client.saga("report").call("send", send, { pause: 600_000 });
  server.work(report);
  await server.advance(1.5 * DAY - (Date.now() % DAY));
  await report.schedule("nightly", "0 0 * * *");
  await client.saga("orphan").start(1, "a");
  await assert.rejects(client.saga("orphan").start(1, "b"), ({ answer }) => answer.reason === "other-input");
  await server.advance(3 * DAY, { kinds: [report] });
  assert.equal(sent.length, 3);
  const { answer, message } = await server.advance(0, { wait: 50 }).catch((error) => error);
  assert.equal(answer.reason, "step-due");
  assert.match(message, /orphan\/1/);
});

test("a client is attached to one server at a time, and a worker's mistake is reported", async (test) => {
  const [first, second, client] = [await TestServer.start(), await serverFor(test), newClient()];
  test.after(() => first.stop().catch(ignore));
  first.work(client.saga("empty"));
  assert.throws(() => second.attach(client), /attached to another/);
  await assert.rejects(first.advance(0), /has no steps/);
  await assert.rejects(first.stop(), /has no steps/);
  second.attach(client);
  await client.saga("empty").start(1);
  await assert.rejects(second.advance(-1), TypeError);
  await second.stop();
  await assert.rejects(second.advance(0), Unavailable);
});

test("a server that does not start says why", async (test) => {
  await assert.rejects(TestServer.start({ orders: "nonsense" }), /does not start.*participant/s);
  setEnvironment(test, { PATH: "/nonexistent" });
  await assert.rejects(TestServer.start(), /does not start.*ENOENT/);
});

test("an attached client sends nothing past its transaction", async (test) => {
  const [server, client] = [await serverFor(test), newClient()];
  server.attach(client);
  const saga = await client.saga("order").start(1);
  await assert.rejects(client.transact(() => saga.cancel()), mistake(/would be sent at once/));
});
