// A reminder sleeps until the date in its input, and a signal can move that date: node reminder.mjs
// While it sleeps, no worker has to run.

import { Triumvir } from "triumvir";

function setTimer(call) {
  const date = call.resultOf("sleep", null)?.value ?? call.input.date;
  call.wakeAt(new Date(date));
  return date;
}

function remind(call) {
  // The wait has the result `{ signal, value }` after a signal, and `null` when its time has come.
  if (call.resultOf("sleep")) return call.goTo("set");
  // Here, send the mail, with `call.key` as its idempotency key.
  console.log(`${call.input.text}: due at ${call.resultOf("set")}, sent at ${call.now.toISOString()}`);
}

const reminder = new Triumvir()
  .saga("reminder")
  .call("set", setTimer)
  .wait("sleep", { signals: ["move"], otherwise: null })
  .call("remind", remind);

const stop = new AbortController();
const worker = reminder.work({ signal: stop.signal });

const fromNow = (millis) => new Date(Date.now() + millis);
const saga = await reminder.start(Date.now(), { text: "Renew the passport", date: fromNow(365 * 86_400_000) });
// Signals queue, so each of them moves the timer, and the last one counts.
await saga.signal("move", fromNow(30 * 86_400_000));
await saga.signal("move", fromNow(2000));
console.log(`the reminder is ${await saga.wait()}`);

stop.abort();
await worker;
