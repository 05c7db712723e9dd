import assert from "node:assert/strict";
import { test } from "node:test";
import { Conflict, Refused } from "triumvir";
import { assertRows, ending, fakeFor, ignore, mistake, nextNumber, OutOfStock, raise, working } from "./shop.mjs";
import { plain, withEach } from "./stacks.mjs";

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
