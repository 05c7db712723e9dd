// A strict client refuses the signals and cancels that a rollback would not take back.

import assert from "node:assert/strict";
import { test } from "node:test";
import { described, ending, ignore, mistake, newClient, OutOfStock, raise, working } from "../helpers.mjs";
import { client as lax, kind, queued, results } from "./world.mjs";

const strictClient = () => newClient({ replicas: lax.runner.own.replicas.all, strict: true });

/** Returns a kind whose sagas queue signals, and the one with the key 1. */
async function receiver(test, name, client) {
  const cart = kind(name, {}, client).wait("gate").wait("next", { signals: ["add"] });
  working(test, cart);
  const saga = await cart.start(1);
  await described(saga, ({ state }) => state === "waiting");
  return [cart, saga];
}

export function declareStrict() {
  test("a strict client sends nothing past its transaction", async (test) => {
    const client = strictClient();
    const [cart, saga] = await receiver(test, "strict-refused", client);
    for (const [send, advice] of [
      [() => saga.signal("add", 0), /pass the transaction as the option `transaction`.*`independent`/],
      [() => cart.signalOrStart(1, "add", 0, { transaction: undefined }), /the option `transaction`/],
      [() => saga.cancel(), /`onCommit`.*`independent`/],
    ]) {
      await assert.rejects(client.transact(send), mistake(advice));
      await assert.rejects(lax.transact(send), mistake(advice));
      await assert.rejects(client.transact(() => send().catch(ignore)), mistake(advice));
      // Without an `await`, the rejection does not end the process.
      await assert.rejects(client.transact(() => void send()), mistake(advice));
    }
    const now = await saga.describe();
    assert.deepEqual([now.state, now.queued], ["waiting", []]);
  });

  test("a strict client sends at once where that is meant", async (test) => {
    const client = strictClient();
    const [[cart, saga], [, laxSaga]] = await Promise.all([receiver(test, "strict-meant", client), receiver(test, "lax", lax)]);
    await assert.rejects(lax.transact(() => laxSaga.signal("add", 0).then(() => raise())), OutOfStock);
    assert.deepEqual(await queued(laxSaga, 1), [0]);

    await client.transact(async (t) => {
      await client.independent(() => cart.signalOrStart(1, "add", 1));
      await saga.signal("add", 2, { transaction: t });
      t.onCommit(() => saga.signal("add", 3).then(() => laxSaga.cancel()));
    });
    assert.equal(await ending(laxSaga), "undone");
    const errors = [];
    async function careless({ failures }) {
      for (const sent of failures ? [] : [saga.signal("add", 0), saga.cancel()]) errors.push(await sent.catch(String));
      return failures > 0;
    }
    const sender = kind("strict-sender", {}, client)
      .step("careless", careless)
      .call("call", (call) => saga.signal("add", 4, { id: call.key }).then(ignore));
    working(test, sender);
    assert.equal((await results(sender.start(1))).careless, true);
    assert.match(errors.join(), /^NotPrepared: .*pass the step.*,NotPrepared: .*`call` step/);
    assert.deepEqual(await queued(saga, 4), [1, 2, 3, 4]);
  });
}
