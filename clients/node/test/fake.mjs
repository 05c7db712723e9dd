import assert from "node:assert/strict";
import { test } from "node:test";
import { AlreadyDone, Conflict, Refused, Unknown } from "triumvir";
import { Fake } from "triumvir/testing";
import { assertRows, ending, ignore, mistake, nextNumber, OutOfStock, raise, triumvir, working } from "./shop.mjs";
import { plain, withEach } from "./stacks.mjs";

function fakeFor(test) {
  const fake = Fake.start();
  test.after(() => fake.stop());
  return fake;
}

withEach("the fake", (stack) => {
  test("is as strict as a cluster", async (test) => {
    const [fake, order] = [fakeFor(test), stack.order()];
    fake.fail("prepare", new Conflict("a lock"), "orders");
    fake.fail("commit", new Conflict("a lock"));
    await order.commits();
    await stack.order(() => raise()).fails(OutOfStock);
    await stack.order((db) => stack.run(db, "commit")).fails(mistake(/COMMIT/));
    assert.deepEqual([order.calls, fake.committed.length], [3, 1]);
  });
});

test("the fake runs steps at real databases, and rolls back a refused one", async (test) => {
  const [fake, n] = [fakeFor(test), nextNumber()];
  const write = (number) => (_, db) => plain.library.write(db, number).then(ignore);
  const saga = plain.client
    .saga("faked")
    .local("one", "orders", write(n), { undo: write(n + 1) })
    .step("two", (step) => plain.write(step, "stock", n).then(() => raise(new Refused("no"))));
  working(test, saga);
  fake.fail("commit", new Conflict("a lock"));
  assert.equal(await ending(saga.start(1)), "undone");
  await assertRows(n, [n, n + 1], []);
});

test("the fake has mocks, join, once and the starts of sagas", async (test) => {
  const [fake, mock] = [fakeFor(test), {}];
  const service = (t) => triumvir.join(t.id).at("stock", mock, (db) => assert.equal(db, mock), { once: ["packer", 1] });
  const work = (t) => (
    t.add("stock", { prepared: true }),
    service(t).then(() => triumvir.saga("order").start(1, "book"))
  );
  await assert.rejects(triumvir.transact(service), /prepared: true/);
  fake.fail("answer", new Unknown("no answer"));
  const { id } = await triumvir.transact(work).then(ignore, (error) => error);
  assert.equal(await triumvir.abort(id), "committed");
  await assert.rejects(triumvir.transact(work), AlreadyDone);
  assert.deepEqual([...fake.started], [["order/1", "book"]]);
});

test("the fake shows parts as the cluster gets them, and refuses malformed ones", async (test) => {
  const fake = fakeFor(test);
  await triumvir.transact((t) => {
    const message = { to: "a", data: Buffer.from([255]), key: Buffer.from("k"), headers: { h: Buffer.from([0]) } };
    t.add("events", { publish: [message] });
    t.add("events", { publish: [Object.assign(message, { data: 2n ** 64n, key: undefined, headers: undefined })] });
  });
  assert.deepEqual(fake.committed[0].parts.events.publish, [
    { to: "a", base64: "/w==", key: "k", headers: { h: { hex: "00" } } },
    { to: "a", data: "18446744073709551616" },
  ]);
  for (const part of [
    { pubish: [] },
    { publish: [{ to: "a" }] },
    { publish: [{ to: "a", data: 1, key: 2 }] },
    { sql: "a" },
  ]) {
    await assert.rejects(
      triumvir.transact((t) => t.add("events", part)),
      { name: "Refused", word: "malformed" },
    );
  }
});
