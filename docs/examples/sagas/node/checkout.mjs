// A checkout reserves an item, waits for the payment, and places the order: node checkout.mjs NUMBER ITEM paid|declined
// If the payment is declined or does not come, its session is voided, and the item goes back.

import pg from "pg";
import { guarded, Refused, Triumvir } from "triumvir";

const [orders, stock] = ["orders", "stock"].map((database) => guarded(new pg.Pool({ database })));

async function reserve(step, db) {
  const take = "update items set in_stock = in_stock - 1 where name = $1 and in_stock > 0";
  if (!(await db.query(take, [step.input.item])).rowCount) throw new Refused("sold out");
}

async function release(step, db) {
  await db.query("update items set in_stock = in_stock + 1 where name = $1", [step.input.item]);
}

// Here, call your provider. With the same idempotency key, a retry finds the same session.
const openSession = (call) => ({ session: call.key });
const voidSession = (call) => console.log(`voiding the session ${call.stepKey}`);

async function place(step, db) {
  if (step.resultOf("payment") !== "paid") throw new Refused("the payment was declined");
  await db.query("insert into placed_orders values ($1, $2)", [step.sagaKey, step.input.item]);
}

const checkout = new Triumvir({ databases: { orders, stock } })
  .saga("checkout")
  .local("reserve", "stock", reserve, { undo: release })
  .call("open", openSession, { undo: voidSession })
  .wait("payment", { within: 15 * 60_000 })
  .local("place", "orders", place);

const stop = new AbortController();
const worker = checkout.work({ signal: stop.signal });

const [number, item, payment] = process.argv.slice(2);
// A second click on "buy" finds the same saga, because it has the same key.
const saga = await checkout.start(number, { item });
// The handler of the provider's webhook does this. A saga that is being undone refuses the signal.
await saga.signal("payment", payment).catch((error) => console.log(error.message));
console.log(`checkout ${number} is ${await saga.wait()}`);

stop.abort();
await worker;
await Promise.all([orders.end(), stock.end()]);
