// Carried votes with real servers. On a busy machine, an adapter may take any branch over. So these tests repeat a
// transaction until it takes the way that they are about. Each of those transactions must commit.

import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { guarded } from "./libraries.mjs";
import { Proxy } from "./proxy.mjs";
import { through } from "./server.mjs";
import * as shop from "./shop.mjs";
import { plain, registered } from "./stacks.mjs";

const { assertRows, behindGateway, client, DATABASES, gate, ignore, insert, isMysql, newPool, nextNumber, query, until } = shop;
const STEPS = { vote: /IS_USED_LOCK/, commit: /XA COMMIT/ };

/** Returns `carried`, or else the reason that the cluster has. */
async function wayOf(id) {
  const { carried, not_carried } = await (await fetch(`http://${shop.cluster.replicas[0]}/v1/transactions/${id}`)).json();
  return not_carried ?? (carried ? "carried" : "");
}

/** Commits a row in both databases, and returns its way. The hook must run once, and after the commit. */
async function order(own, library = plain.library, more = ignore) {
  const [n, seen] = [nextNumber(), []];
  const isThere = async () => (await query("orders", `select n from t where n = ${n}`)).length;
  const id = await own.transact(async (t) => {
    for (const name of DATABASES) await t.at(name, (db) => library.run(db, insert(n)));
    await more(t);
    t.onCommit(() => until(isThere).then(() => seen.push(t.id)));
    return t.id;
  });
  assert.deepEqual(seen, [id]);
  await assertRows(n, [n]);
  return wayOf(id);
}

const takes = (way, ...args) => until(async () => way.test(await order(...args)));

function smallPools(test) {
  const pools = DATABASES.map((name) => [name, guarded(newPool(name, undefined, 1))]);
  test.after(() => Promise.all(pools.map(([, pool]) => pool.end())));
  return Object.fromEntries(pools);
}

/** `fault` gets the link on which `orders` sends the step. */
async function failsAt(test, library, step, fault) {
  const proxy = await Proxy.start();
  const orders = guarded(await through(proxy.port, () => library.open("orders")));
  const stock = guarded(await library.open("stock"));
  test.after(() => Promise.all([orders, stock].map(library.close)).finally(() => proxy.stop()));
  const own = client({ databases: { orders, stock } });
  let hasFailed = false;
  const failed = proxy.hold(step).then((link) => ((hasFailed = true), fault(link)));
  await until(() => order(own, library).then(() => hasFailed));
  await failed;
  await takes(/^carried$/, own, library);
}

test("a commit in PostgreSQL says why its votes are not carried", { skip: isMysql || Boolean(process.env.WITHHOLD_OFFERS) }, () =>
  takes(/only in MariaDB/, plain.client));

describe("carried votes", { skip: !shop.canCarry && "the votes of this server are not carried" }, () => {
  before(shop.offered);

  for (const [name, { client: own, library }] of Object.entries(registered)) {
    test(`${name} carries them`, () => takes(/^carried$/, own, library));
  }

  for (const setting of ["autocommit = 0, wait_timeout = 777", "innodb_lock_wait_timeout = 7"]) {
    test(`a connection with ${setting} stays in its pool as it came`, async (test) => {
      const databases = smallPools(test);
      const show =
        "select concat_ws('/', connection_id(), @@wait_timeout, @@innodb_lock_wait_timeout, @@sql_warnings, @@autocommit, @@in_transaction)";
      const look = async () => (await plain.value(databases.orders.query(show))).split("/");
      for (const onePhase of [false, true]) {
        const own = client({ databases, onePhase });
        await until(async () => {
          await databases.orders.query(`set ${setting}`);
          const [earlier, way, later] = [await look(), await order(own), await look()];
          if (earlier[0] === later[0]) assert.deepEqual(later, earlier);
          return earlier[0] === later[0] && way === "carried";
        });
      }
    });
  }

  test("a session that the work has changed does not stay in its pool", async (test) => {
    const databases = smallPools(test);
    const [set, show] = ["set time_zone = '+03:21'", "select @@time_zone"];
    const earlier = await plain.value(databases.orders.query(show));
    await takes(/^carried$/, client({ databases }), undefined, (t) => t.at("orders", (db) => db.query(set)));
    assert.equal(await plain.value(databases.orders.query(show)), earlier);
  });

  test("other transactions say why they take the usual way", async () => {
    const { orders } = plain.databases;
    const reason = (way, own, work) => until(async () => way.test(await wayOf(await own.transact((t) => work(t).then(() => t.id)))));
    const start = (t) => plain.client.saga("carried").start(nextNumber(), null, { transaction: t });
    await takes(/starts or signals a saga/, plain.client, undefined, start);
    await reason(/has a part/, client({ databases: { orders } }), async (t) => {
      t.add("stock", { prepared: true });
      await plain.client.independent(() => plain.client.join(t.id).at("stock", ignore));
      await t.at("orders", ignore);
    });
  });

  test("the results are those of the usual way", async () => {
    const resultsOf = async (options) => {
      const t = await plain.client.transact((t) => t.at("orders", ignore).then(() => t), options);
      return { id: t.id, results: t.results };
    };
    let last;
    await until(async () => (await wayOf((last = await resultsOf()).id)) === "carried");
    assert.deepEqual(last.results, (await resultsOf({ firstAttempt: last.id })).results);
  });

  for (const [name, { databases, library }] of Object.entries(registered)) {
    test(`${name}: an outdated offer is replaced`, async (test) => {
      let isOutdated = true;
      const change = async (_, forward) => {
        const answer = JSON.stringify(await forward());
        return JSON.parse(isOutdated ? answer.replace(/(?<='triumvir:)-?\d+/g, "1") : answer);
      };
      const own = await behindGateway(test, change, { databases });
      await takes(/has not found the adapter's lock/, own, library);
      isOutdated = false;
      await takes(/^carried$/, own, library);
    });

    // MariaDB ends the session meanwhile.
    test(`${name}: the process pauses after the record`, async (test) => {
      let hasPaused = false;
      const change = async (_, forward) => {
        const answer = await forward();
        if (hasPaused || answer[1].outcome !== "recorded") return answer;
        hasPaused = true;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200);
        return answer;
      };
      const own = await behindGateway(test, change, { databases });
      await until(() => order(own, library).then(() => hasPaused));
      await takes(/^carried$/, own, library);
    });

    for (const [step, pattern] of Object.entries(STEPS)) {
      test(`${name}: the connection is lost before the ${step}`, (test) => failsAt(test, library, pattern, (link) => link.cut()));

      test(`${name}: the answer to the ${step} is lost`, (test) =>
        failsAt(test, library, pattern, (link) => link.deliver().then(() => link.cut())));
    }
  }

  test("the network hangs at the commit", (test) => failsAt(test, plain.library, STEPS.commit, ignore));

  for (const arrives of [false, true]) {
    test(`the request for the record ${arrives ? "has no answer" : "is lost"}`, async (test) => {
      let isLost = false;
      const change = async (_, forward, __, body) => {
        if (!body.includes('"wait":"recorded"')) return forward();
        isLost = true;
        if (arrives) await forward();
        return gate();
      };
      const own = await behindGateway(test, change, { databases: smallPools(test) });
      await until(() => order(own).then(() => isLost));
      await order(own);
    });
  }
});
