// A client refuses the signals and cancels that a rollback would not take back.

import assert from "node:assert/strict";
import { test } from "node:test";
import { described, ending, ignore, mistake, newClient, working } from "../helpers.mjs";
import { client, kind, queued, results } from "./world.mjs";

/** Returns a kind whose sagas queue signals, and the one with the key 1. */
async function receiver(test, name) {
  const cart = kind(name).wait("gate").wait("next", { signals: ["add"] });
  working(test, cart);
  const saga = await cart.start(1);
  await described(saga, ({ state }) => state === "waiting");
  return [cart, saga];
}

export function declareStrict() {
  test("a client sends nothing past its transaction", async (test) => {
    const [cart, saga] = await receiver(test, "strict-refused");
    for (const [send, advice] of [
      [() => saga.signal("add", 0), /pass the transaction as the option `transaction`.*`independent`/],
      [() => cart.signalOrStart(1, "add", 0, { transaction: undefined }), /the option `transaction`/],
      [() => saga.cancel(), /`onCommit`.*`independent`/],
    ]) {
      await assert.rejects(client.transact(send), mistake(advice));
      await assert.rejects(newClient({ replicas: client.cluster.replicas.all }).transact(send), mistake(advice));
      await assert.rejects(client.transact(() => send().catch(ignore)), mistake(advice));
      // Without an `await`, the rejection does not end the process.
      await assert.rejects(client.transact(() => void send()), mistake(advice));
    }
    const now = await saga.describe();
    assert.deepEqual([now.state, now.queued], ["waiting", []]);
  });

  test("a client sends at once where that is meant", async (test) => {
    const [[cart, saga], [, cancelled]] = await Promise.all([receiver(test, "strict-meant"), receiver(test, "strict-cancelled")]);
    await client.transact(async (t) => {
      await client.independent(() => cart.signalOrStart(1, "add", 1));
      await saga.signal("add", 2, { transaction: t });
      t.onCommit(() => saga.signal("add", 3).then(() => cancelled.cancel()));
    });
    assert.equal(await ending(cancelled), "undone");
    const errors = [];
    async function careless({ failures }) {
      for (const sent of failures ? [] : [saga.signal("add", 0), saga.cancel()]) errors.push(await sent.catch(String));
      return failures > 0;
    }
    const sender = kind("strict-sender")
      .step("careless", careless)
      .call("call", (call) => saga.signal("add", 4, { id: call.key }).then(ignore));
    working(test, sender);
    assert.equal((await results(sender.start(1))).careless, true);
    assert.match(errors.join(), /^NotPrepared: .*pass the step.*,NotPrepared: .*`call` step/);
    assert.deepEqual(await queued(saga, 4), [1, 2, 3, 4]);
  });
}
