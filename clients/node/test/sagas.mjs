import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { Refused } from "triumvir";
import { assertRows, ending, ignore, insert, nextNumber, OutOfStock, raise } from "./shop.mjs";
import { withPool } from "./stacks.mjs";

withPool("sagas", (stack) => {
  const { client: triumvir } = stack;
  const [controller, workers] = [new AbortController(), []];
  const options = { concurrency: 2, lease: 60_000, signal: controller.signal };
  const working = (saga) => (workers.push(saga.work(options)), saga);
  after(() => (controller.abort(), Promise.all(workers)));

  test("steps commit once, and a refusal runs the compensations", async () => {
    const refunded = new Set();
    const reserve = async (step) => {
      await triumvir.transact((t) => stack.write(t, "stock", step.input), { transaction: step });
      if (!step.failures) throw new Error("a bug");
    };
    const order = triumvir
      .saga("order")
      .step("reserve", reserve, { undo: (step) => stack.write(step, "stock", step.input + 1) })
      .call("charge", (call) => call.sagaKey, { undo: (call) => refunded.add(call.resultOf("charge")) })
      .wait("approved")
      .step("place", async (step) => {
        await stack.write(step, "orders", step.input);
        if (!step.resultOf("approved")) throw new Refused("not approved", { cause: new OutOfStock() });
      });
    working(order);
    for (const approved of [true, false]) {
      const n = nextNumber();
      const saga = await order.start(`a/b?é #${approved}`, n);
      await saga.signal("approved", approved);
      assert.equal(await saga.wait(), approved ? "done" : "undone");
      await (approved ? assertRows(n, [n]) : assertRows(n, [], [n, n + 1]));
    }
    assert.deepEqual([...refunded], ["a/b?é #false"]);
  });

  test("a refused step is rolled back, and a local step before it is compensated", async () => {
    const n = nextNumber();
    const write = (number) => (_, db) => db.query(insert(number)).then(ignore);
    const mixed = triumvir
      .saga("mixed")
      .local("one", "orders", write(n), { undo: write(n + 1) })
      .step("two", (step) => stack.write(step, "stock", n).then(() => raise(new Refused("no"))));
    assert.equal(await ending(working(mixed).start(1)), "undone");
    await assertRows(n, [n, n + 1], []);
  });

  test("a step that hangs is cancelled, and the package's own refusal undoes nothing", async () => {
    const n = nextNumber();
    const hang = (step) => step.failures || once(step.signal, "abort");
    const write = async (step) => {
      await stack.at(step, "orders", (db) => db.query(insert(n)));
      if (!step.failures) await triumvir.saga("none").handle(1).describe();
    };
    const slow = working(triumvir.saga("slow").step("hang", hang, { timeout: 1000 }).step("write", write));
    assert.equal(await (await slow.start(1)).wait(), "done");
    await assertRows(n, [n], []);
  });

  test("a start inside a transaction commits with it", async () => {
    const bound = triumvir.saga("bound");
    await assert.rejects(
      triumvir.transact((transaction) => bound.start(1, "first", { transaction }).then(() => raise())),
      OutOfStock,
    );
    const saga = await triumvir.transact((transaction) => bound.start(1, { big: 2n ** 64n }, { transaction }));
    assert.deepEqual((await saga.describe()).input, { big: "18446744073709551616" });
    await assert.rejects(bound.start(1, "another"), Refused);
    await assert.rejects(saga.wait({ signal: AbortSignal.timeout(10) }), { name: "TimeoutError" });
    await saga.cancel();
    assert.equal(await saga.wait(), "undone");
  });
}, "app");
