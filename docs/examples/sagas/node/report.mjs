// Sends a report at half past seven in Berlin on each working day, until you press Ctrl-C: node report.mjs [CRON]
// You can run several copies. The cluster starts one saga for each time.

import pg from "pg";
import { guarded, Triumvir } from "triumvir";

const orders = guarded(new pg.Pool({ database: "orders" }));
const HOUR = 3_600_000;

async function count(_step, db) {
  return (await db.query("select count(*)::int as n from placed_orders")).rows[0].n;
}

function send(call) {
  // Here, send the mail, with `call.key` as its idempotency key.
  // The saga's key is the schedule's name and its time, such as morning@2027-01-04T07:30:00+01:00.
  console.log(`${call.sagaKey} to ${call.input.to}: ${call.resultOf("count")} orders`);
}

const report = new Triumvir({ databases: { orders } })
  .saga("report")
  .local("count", "orders", count)
  .call("send", send);

const stop = new AbortController();
process.once("SIGINT", () => stop.abort());

// The schedule stays in the cluster until `report.unschedule("morning")`. To declare it again changes nothing.
const cron = process.argv[2] ?? "30 7 * * 1-5";
const schedule = await report.schedule("morning", cron, {
  zone: "Europe/Berlin",
  input: { to: "sales@example.com" },
  // No report begins while the previous one is open, and after an outage nobody wants yesterday's.
  overlap: "skip",
  catchUp: 12 * HOUR,
});
console.log(`the next report is due at ${new Date(schedule.next_millis).toISOString()}`);

await report.work({ signal: stop.signal });
await orders.end();
