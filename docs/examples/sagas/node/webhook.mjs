// A payment waits for the provider's webhook only if the provider has not decided at once: node webhook.mjs

import { Refused, Triumvir } from "triumvir";

// This stands for your provider. It decides about a card at once, and about a transfer within days.
const provider = {
  charge: async ({ method }, key) => ({ id: key, status: method === "card" ? "succeeded" : "processing" }),
  cancel: async (key) => console.log(`cancelling the charge ${key}`),
};

async function charge(call) {
  const answer = await provider.charge(call.input, call.key);
  if (answer.status !== "processing") call.goTo("settle");
  return answer;
}

function settle(call) {
  // A saga that has skipped the wait has no result of it.
  const { status } = call.resultOf("webhook", call.resultOf("charge"));
  if (status !== "succeeded") throw new Refused(`the payment has ${status}`);
}

const payment = new Triumvir()
  .saga("payment")
  .call("charge", charge, { undo: (call) => provider.cancel(call.stepKey) })
  .wait("webhook", { within: 3 * 86_400_000 })
  .call("settle", settle);

// The webhook may come twice, or before the saga has reached its wait.
const onWebhook = ({ id, order, status }) => payment.handle(order).signal("webhook", { status }, { id });

const stop = new AbortController();
const worker = payment.work({ signal: stop.signal });

const sagas = [
  await payment.start(1, { method: "card" }),
  await payment.start(2, { method: "transfer" }),
  await payment.start(3, { method: "transfer" }),
];
await onWebhook({ id: "event-1", order: 2, status: "succeeded" });
await onWebhook({ id: "event-2", order: 3, status: "failed" });
for (const saga of sagas) console.log(`${saga.name} is ${await saga.wait()}`);

stop.abort();
await worker;
