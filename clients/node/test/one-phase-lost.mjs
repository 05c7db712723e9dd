// One-phase commits whose COMMIT or answer does not arrive.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Malformed, Unknown } from "triumvir";
import { guarded, LIBRARIES, newPrisma8 } from "./libraries.mjs";
import * as helpers from "./one-phase-helpers.mjs";
import { Proxy } from "./proxy.mjs";
import { through } from "./server.mjs";
import { assertRows, client, gate, ignore, isMariadb, isMysql, newPool, nextNumber, query, until, warnings } from "./shop.mjs";

const { alone, assertInOnePhase, atCommit, countMarkers, ID, keyOf, marker, opened, PLAIN, write } = helpers;
const WAITING = isMysql
  ? "select 1 from information_schema.processlist where id <> connection_id() and info like 'INSERT%triumvir_commit%'"
  : "select from pg_stat_activity where wait_event_type = 'Lock' and query like '%INSERT%triumvir_commit%'";

/** A client whose database `orders` is behind a proxy. */
async function behindProxy(test, library = PLAIN, { databases, ...options } = {}) {
  const proxy = await Proxy.start();
  const orders = guarded(await through(proxy.port, () => library.open("orders", "app")));
  test.after(async () => {
    // After a failure, the pool would wait for ever for a connection that is held.
    proxy.cutHeld();
    await library.close(orders);
    proxy.stop();
  });
  const own = await alone(test, { orders, ...databases }, options);

  /** Resolves when the proxy holds the COMMIT. The first attempt writes the row `n`, and a retry the next one. */
  async function start({ more = ignore, signal } = {}) {
    const [order, held] = [{ n: nextNumber(), attempts: [], hooks: 0 }, gate()];
    const work = async (t) => {
      const earlier = order.attempts.push(t) - 1;
      t.onCommit(() => order.hooks++);
      await t.at("orders", (db) => library.write(db, order.n + earlier));
      await more(t);
      if (!earlier) held.open(proxy.hold());
    };
    order.end = own.transact(work, { signal });
    order.link = await Promise.race([held, order.end.then(() => assert.fail("the proxy has seen no COMMIT"))]);
    return order;
  }
  return { proxy, own, start };
}

/** The transaction has returned normally, and the table has these outcomes for its attempts. */
async function assertAttempts({ n, end, attempts }, outcomes) {
  await end;
  assert.deepEqual(await Promise.all(attempts.map(({ id }) => marker(id))), outcomes);
  await assertRows(n, [n + outcomes.length - 1], []);
}

/** Returns the error of the call, if it has one. It may give up only after the five seconds that a busy machine can use up. */
async function cancel(controller, { end }) {
  const start = performance.now();
  controller.abort();
  const told = await end.then(ignore, (error) => error);
  assert(!(told instanceof Unknown) || performance.now() - start > 4900, told);
  return told;
}

describe("the lost answers of one-phase commits", () => {
  for (const [name, library] of Object.entries(LIBRARIES)) {
    test(`${name} finds out the outcome, and commits once`, async (test) => {
      const { start } = await behindProxy(test, library);

      const unanswered = await start();
      await unanswered.link.deliver();
      unanswered.link.cut();
      await assertAttempts(unanswered, ["committed"]);

      const lost = await start();
      lost.link.cut();
      await assertAttempts(lost, ["aborted", "committed"]);

      const controller = new AbortController();
      const cancelled = await start({ signal: controller.signal });
      await cancelled.link.deliver();
      const told = await cancel(controller, cancelled);
      cancelled.link.resume();
      if (!(told instanceof Unknown)) await assertAttempts(cancelled, ["committed"]);
      assert(warnings.some((line) => line.includes(`the outcome of transaction ${cancelled.attempts[0].id} is `)));
      assert.deepEqual([unanswered.hooks, lost.hooks, cancelled.hooks], [1, 1, told instanceof Unknown ? 0 : 1]);
    });
  }

  test("a COMMIT that arrives after the tombstone commits nothing", async (test) => {
    const order = await (await behindProxy(test)).start();
    order.link.client.destroy();
    // MySQL has inserted the marker in an earlier round trip, so the tombstone waits for the end of that session.
    const hasMarker = !Buffer.concat(order.link.requests).includes("triumvir_commit");
    if (hasMarker) await until(async () => (await query("orders", WAITING)).length);
    else await order.end.then(() => order.link.deliver());
    order.link.cut();
    await assertAttempts(order, ["aborted", "committed"]);
  });

  test("a COMMIT that arrives while the tombstone waits is the outcome", async (test) => {
    // With PostgreSQL, only Prisma sends the marker in an earlier round trip than the COMMIT. MySQL always gets it so.
    const order = await (await behindProxy(test, isMysql ? PLAIN : LIBRARIES.Prisma)).start();
    const { link } = order;
    if (isMariadb) await link.deliverUpTo("; SET ");
    link.client.destroy();
    await until(async () => (await query("orders", WAITING)).length);
    await link.deliver();
    link.cut();
    await assertAttempts(order, ["committed"]);
  });

  test("a cancelled call gets its reason if the COMMIT has not arrived", async (test) => {
    const controller = new AbortController();
    const order = await (await behindProxy(test)).start({ signal: controller.signal });
    const told = await cancel(controller, order);
    order.link.cut();
    // In MySQL, the tombstone waits for the marker, which is inserted already.
    if (!(told instanceof Unknown)) assert.equal(told, controller.signal.reason);
    assert.equal(await client({ databases: { orders: await opened(test) } }).abort(order.attempts[0].id), "aborted");
    assert.deepEqual([order.attempts.length, order.hooks], [1, 0]);
    await assertRows(order.n, []);
  });

  for (const outcome of ["committed", "aborted"]) {
    test(`while the database is down, the outcome is unknown, and another client finds it ${outcome}`, async (test) => {
      const { proxy, start } = await behindProxy(test, PLAIN, { patience: 300, retryOn: () => true });
      const order = await start();
      if (outcome === "committed") await order.link.deliver();
      proxy.down();
      const error = await order.end.then(assert.fail, (error) => error);
      assert(error instanceof Unknown, error);
      assert.match(error.id, ID);
      assert.deepEqual([order.attempts.map(({ id }) => id), order.hooks], [[error.id], 0]);
      const second = await alone(test, { orders: await opened(test) }, { onePhase: false });
      assert.deepEqual([await second.abort(error.id), await second.abort(error.id)], [outcome, outcome]);
      await assertRows(order.n, outcome === "committed" ? [order.n] : [], []);
    });
  }

  test("an old key is never called aborted, and settling creates no table", async (test) => {
    const own = await alone(test, { orders: await opened(test) }, { patience: 0 });
    await assertInOnePhase(own, (t) => t.at("orders", write(nextNumber())));
    const [old, kept] = [keyOf(70), keyOf(70)];
    await query("orders", `insert into triumvir_commit values ('${kept}', false)`);
    const outcomes = await Promise.all([old, kept, keyOf(50)].map((key) => own.abort(`orders/${key}`)));
    assert.deepEqual(outcomes, ["expired", "committed", "aborted"]);
    await assert.rejects(own.abort(`stock/${old}`), /stock is not registered/);
    await assert.rejects(own.abort(old), Malformed);
    await query("orders", "drop table triumvir_commit");
    await assert.rejects(own.abort(`orders/${keyOf(0)}`), { name: "Unknown", message: /triumvir_commit is missing/ });
    assert.equal(await countMarkers(), 0);
  });

  test("the after-commit hooks of Sequelize run if the commit turns out to have succeeded", async (test) => {
    const [{ start }, hooks] = [await behindProxy(test, LIBRARIES.Sequelize), []];
    const more = (t) => t.at("orders", (transaction) => transaction.afterCommit(() => hooks.push(t.id)));
    const [unanswered, all] = [await start({ more }), []];
    await unanswered.link.deliver();
    unanswered.link.cut();
    all.push(await unanswered.end.then(() => unanswered.attempts[0].id));
    const lost = await start({ more });
    lost.link.cut();
    all.push(await lost.end.then(() => lost.attempts[1].id));
    assert.deepEqual(hooks, all);
  });

  if (isMysql) return;

  test("a library that keeps the pool's only connection gives it up for settling", async (test) => {
    function open(name, user) {
      const pool = guarded(newPool(name, user, 1));
      return Object.assign(newPrisma8({ pg: pool }), { pool });
    }
    const order = await (await behindProxy(test, { ...LIBRARIES["Prisma 8"], open })).start();
    await order.link.deliver();
    order.link.cut();
    await assertAttempts(order, ["committed"]);
  });

  test("a reader keeps its locks until the writer has committed", async (test) => {
    const { start } = await behindProxy(test, PLAIN, { databases: { stock: await opened(test, "stock") } });
    const isFree = async () => (await query("stock", "select pg_try_advisory_xact_lock(91) as free"))[0].free;
    const order = await start({ more: (t) => t.at("stock", (db) => db.query("select pg_advisory_xact_lock(91)")) });
    await order.link.deliver();
    const wasFree = await isFree();
    order.link.resume();
    await assertAttempts(order, ["committed"]);
    assert.deepEqual([wasFree, await isFree()], [false, true]);
  });

  test("a commit with a warning counts only after a clean one", async (test) => {
    const [own, n] = [await alone(test, { orders: await opened(test) }, { patience: 0 }), nextNumber()];
    await own.transact((t) => t.at("orders", ignore));
    const allow = await atCommit(test, "raise warning 'the wait is cancelled'");
    const error = await own.transact((t) => t.at("orders", write(n))).then(assert.fail, (error) => error);
    assert(error instanceof Unknown, error);
    await allow();
    assert.equal(await own.abort(error.id), "committed");
    await atCommit(test, "if not new.aborted then raise warning 'the wait is cancelled'; end if");
    await assertInOnePhase(own, (t) => t.at("orders", write(n + 1)));
    await assertRows(n, [n, n + 1], []);
  });

  test("an error after the commit does not count as a rollback", async (test) => {
    const [own, n] = [await alone(test, { orders: await opened(test) }, { patience: 0 }), nextNumber()];
    await own.transact((t) => t.at("orders", ignore));
    await atCommit(test, "if new.aborted then raise check_violation; end if; raise warning 'the wait is cancelled'");
    await assert.rejects(own.transact((t) => t.at("orders", write(n))), Unknown);
    await assertRows(n, [n], []);
  });

  test("any other error of the COMMIT is settled, and then passed on", async (test) => {
    const [own, n, attempts] = [await alone(test, { orders: await opened(test) }), nextNumber(), []];
    await own.transact((t) => t.at("orders", ignore));
    await atCommit(test, "if not new.aborted then raise 'sold out'; end if");
    await assert.rejects(own.transact((t) => (attempts.push(t), t.at("orders", write(n)))), { code: "P0001" });
    assert.deepEqual(await Promise.all(attempts.map(({ id }) => marker(id))), ["aborted"]);
    await assertRows(n, []);
  });
});
