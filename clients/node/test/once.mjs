import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { AlreadyDone } from "triumvir";
import { assertRows, ignore, nextNumber, OutOfStock, query, raise } from "./shop.mjs";
import { withEach, withPool } from "./stacks.mjs";

function delivery(stack, id, n = nextNumber()) {
  return (t) => stack.write(t, "orders", n, { once: ["packer", id] }).then(() => stack.write(t, "stock", n));
}

withPool(
  "once",
  (stack) => {
    const { client: triumvir } = stack;

    test("of concurrent deliveries, one commits. The first creates the table", async () => {
      const n = nextNumber();
      const deliver = () =>
        triumvir.transact(delivery(stack, n, n)).then(
          () => "done",
          (error) => error.name,
        );
      assert.deepEqual((await Promise.all([1, 2, 3].map(deliver))).sort(), ["AlreadyDone", "AlreadyDone", "done"]);
      await assertRows(n, [n]);
    });

    test("a consumer that has died after PREPARE is aborted", async () => {
      const [n, id] = [nextNumber(), await triumvir.transact((t) => t.id)];
      await stack.write(triumvir.join(id), "orders", n + 1, { once: ["packer", n] });
      await triumvir.transact(delivery(stack, n, n));
      await assertRows(n, [n]);
    });

    test("ids are stored as in the other packages", async () => {
      const long = "x".repeat(300);
      for (const [id, stored] of [
        ["a'\\ é~?", "a~27~5c~20~c3~a9~7e~3f"],
        [Buffer.from([0, 255]), "~00~ff"],
        [2n ** 64n, "18446744073709551616"],
        [long, `${long.slice(0, 189)}~~${createHash("sha256").update(long).digest("hex")}`],
      ]) {
        await triumvir.transact(delivery(stack, id));
        assert.equal((await query("orders", `select 1 from triumvir_received where id = '${stored}'`)).length, 1);
      }
      for (const id of [undefined, "", 2 ** 53, {}])
        await assert.rejects(triumvir.transact(delivery(stack, id)), TypeError);
    });
  },
  "app",
);

withEach("once", (stack) => {
  test("only a committed delivery counts, and its error cannot be swallowed", async () => {
    const options = { once: ["packer", nextNumber()] };
    await stack.order(() => raise(), options).fails(OutOfStock);
    await stack.order(ignore, options).commits();
    const again = stack.order(ignore, options);
    await again.fails(AlreadyDone, (t) => again.work(t).catch(ignore));
  });
});
