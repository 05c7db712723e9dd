// What a transaction does with registered databases.

import assert from "node:assert/strict";
import { test } from "node:test";
import { AlreadyDone, Triumvir } from "triumvir";
import { openAll } from "./libraries.mjs";
import {
  assertRows,
  auditors,
  behindGateway,
  client,
  gate,
  ignore,
  insert,
  isMysql,
  mistake,
  nextNumber,
  OutOfStock,
  query,
  raise,
  saying,
  until,
} from "./shop.mjs";
import { plain, registered, withRegistered } from "./stacks.mjs";

withRegistered("registered databases", (stack) => {
  const { client: triumvir, library, run } = stack;
  const write = async (db, n) => library.write(db, n);

  test("blocks share one branch, and `savepoint` takes back only its own block", async () => {
    const n = nextNumber();
    await triumvir.transact(async (t) => {
      await t.at("orders", (db) => write(db, n).then(() => t.at("stock", (db) => write(db, n))));
      const failing = (db) => t.at("orders", (db) => write(db, n + 1)).then(() => run(db, insert(n)));
      await assert.rejects(t.at("orders", failing, { savepoint: true }));
      await t.at("stock", (db) => write(db, n + 1));
    });
    await assertRows(n, [n], [n, n + 1]);
  });

  test("a failed statement of the library fails the transaction", async () => {
    await stack
      .order((db, n) =>
        run(db, insert(n))
          .catch(() => write(db, n + 1))
          .catch(ignore),
      )
      .fails(mistake(/has failed/));
  });

  test("a rollback that would undo the write of another block fails the transaction", async () => {
    const [n, hasBegun, hasWritten] = [nextNumber(), gate(), gate()];
    const failing = (db) =>
      library.transaction(db, () => (hasBegun.open(), hasWritten.then(() => raise()))).catch(ignore);
    const other = (db) => hasBegun.then(() => write(db, n)).then(hasWritten.open);
    const work = (t) => Promise.all([t.at("orders", failing), t.at("orders", other)]);
    await assert.rejects(triumvir.transact(work), mistake(/concurrent work/));
    await assertRows(n, []);
  });

  test("a lost connection is retried", async (test) => {
    // This user's connections are the auditor's to end.
    const databases = await openAll(library, "app");
    test.after(() => Promise.all(Object.values(databases).map(library.close)));
    const order = stack.order(async (db) => {
      if (order.calls > 1) return;
      const id = await stack.value(run(db, isMysql ? "select connection_id() as id" : "select pg_backend_pid() as id"));
      await query("orders", isMysql ? `kill ${id}` : `select pg_terminate_backend(${id})`);
      const sessions = isMysql ? "information_schema.processlist where id" : "pg_stat_activity where pid";
      await until(async () => !(await query("orders", `select 1 from ${sessions} = ${id}`)).length);
    });
    await order.commits(order.work, client({ databases }));
    assert(order.calls > 1);
  });

  test("a wrong database is refused before any work, and not retried", async () => {
    const { orders, stock } = stack.databases;
    const swapped = client({ databases: { orders: stock, stock: orders } });
    for (const name of ["orders", "stock"]) {
      const error = mistake(new RegExp(`another database than the cluster's ${name}: .*Check its URL`));
      await assert.rejects(
        swapped.transact((t) => t.at(name, assert.fail)),
        error,
      );
    }
  });

  if (isMysql) return;

  test("a block that begins with LOCK TABLE sees what was committed before it got the lock", async () => {
    const n = nextNumber();
    const sees = async (db) =>
      assert.equal(await stack.value(run(db, `select count(*)::int from t where n = ${n}`)), "1");
    const [hasWritten, mayCommit] = [gate(), gate()];
    const writer = plain.client.transact((t) => plain.write(t, "orders", n).then(hasWritten.open).then(() => mayCommit));
    await hasWritten;
    const isolation = "repeatable read";
    const reader = triumvir.transact((t) =>
      t.at("orders", (db) => run(db, "lock table t").then(() => sees(db)), { isolation }),
    );
    await until(async () => (await query("orders", "select from pg_locks where not granted")).length);
    mayCommit.open();
    await Promise.all([writer, reader]);
    const late = (db) => sees(db).then(() => run(db, "lock table t"));
    await stack.order(late, { isolation }).fails(saying(/the option `lock`/));
    await triumvir.transact((t) => t.at("orders", sees, { isolation, lock: "lock table t" }));
  });

  test("a SET does not stay in the pool", async () => {
    const path = async (db) => stack.value(run(db, "select current_setting('work_mem') as setting"));
    const set = async (db) => (await run(db, "set work_mem = '77MB'"), path(db));
    assert.equal(await triumvir.transact((t) => t.at("orders", set)), "77MB");
    assert.notEqual(await triumvir.transact((t) => t.at("orders", path)), "77MB");
  });
});

const { client: triumvir, databases } = plain;

test("a transaction fails if it names a database and has no block there", async () => {
  const n = nextNumber();
  const work = (t) => plain.write(t, "orders", n);
  await assert.rejects(triumvir.transact(work, { databases: ["orders", "stock"] }), mistake(/names stock/));
  await triumvir.transact(work, { databases: ["orders"] });
  await assertRows(n, [n], []);
});

test("SET TRANSACTION as the first statement sets the level, or its error names the option", async () => {
  for (const { client, run, value, rows } of Object.values(registered)) {
    const work = async (db) => {
      await run(db, "set transaction isolation level serializable");
      return value.call({ rows }, run(db, "select current_setting('transaction_isolation')"));
    };
    const level = client.transact((t) => t.at("orders", work));
    if (isMysql) await assert.rejects(level, saying(/the option `isolation`/));
    else assert.equal(await level, "serializable");
  }
});

test("wrong uses of registered databases", async () => {
  const fails = (work, error) => assert.rejects(triumvir.transact(work), error);
  assert.throws(() => new Triumvir({ databases: { orders: "postgres://localhost" } }), TypeError);
  await fails((t) => t.at("other", ignore), /not registered/);
  await fails((t) => t.at("orders", () => t.at("orders", ignore, { isolation: "serializable" })), mistake(/isolation/));
  await fails((t) => t.at("orders", () => t.add("orders", { sql: [] })), mistake(/already has its part/));
  const higher = (db) => db.query("select 1").then(() => db.query("start transaction isolation level serializable"));
  await fails((t) => t.at("orders", higher), mistake(/higher isolation/));
  const elsewhere = (t) =>
    t.at("orders", () => t.at("stock", ignore).then(() => raise()), { savepoint: true }).catch(ignore);
  await fails(elsewhere, mistake(/cannot take back/));
  await assert.rejects(
    client({ databases: { orders: {} } }).transact((t) => t.at("orders", ignore)),
    /a database is/,
  );
});

test("what is left over from a savepoint that was rolled back is refused", async () => {
  const [n, isOver] = [nextNumber(), gate()];
  let left;
  const work = (t) =>
    t.at("orders", async (db) => {
      await t
        .at("orders", () => ((left = isOver.then(() => db.query(insert(n)))), raise()), { savepoint: true })
        .catch(ignore);
      isOver.open();
      await left.catch(ignore);
    });
  await assert.rejects(triumvir.transact(work), mistake(/after its block or inner/));
});

test("the work of a service that joins is not prompt, and that of its caller is", async (test) => {
  let seen;
  const prepared = isMysql
    ? "select concat(participant, '|') as name from triumvir_branch where txn = "
    : "select gid as name from pg_prepared_xacts where database = current_database() and split_part(gid, '/', 3) = ";
  const look = async (name, id) => {
    if (!isMysql) return (await query(name, `${prepared}'${id}'`))[0]?.name;
    const dirty = await auditors[name].getConnection();
    await dirty.query("set transaction isolation level read uncommitted");
    return dirty
      .query(`${prepared}'${id}'`)
      .then(([[row]]) => row?.name)
      .finally(() => dirty.release());
  };
  const watch = async (call, forward, { url }) => {
    if (call === "commit") seen ??= await Promise.all(["orders", "stock"].map((name) => look(name, url.split("/")[3])));
    return forward();
  };
  const watched = await behindGateway(test, watch, { databases });
  let n;
  // On a slow machine, the cluster may abort the work before the gateway has looked.
  while (!seen?.every(Boolean)) {
    [n, seen] = [nextNumber(), undefined];
    await watched.transact(async (t) => {
      await plain.write(t, "orders", n);
      t.add("stock", { prepared: true });
      await triumvir.independent(() => plain.write(triumvir.join(t.id), "stock", n));
    });
  }
  assert.deepEqual(
    seen.map((name) => /commit-follows$| \|$/.test(name)),
    [true, false],
  );
  await assertRows(n, [n]);
});

test("after the cluster has given up prompt work, the retry is patient", async (test) => {
  const order = plain.order();
  let first;
  const isPrepared = async () =>
    (await query("orders", isMysql ? "xa recover" : "select from pg_prepared_xacts")).length;
  const slow = async (call, forward, { url }, body) => {
    // A slow request may be sent again.
    if (call === "commit" && url === (first ??= url)) await until(async () => !(await isPrepared()));
    else if (call === "commit") assert(!body.includes("commit-follows"));
    return forward();
  };
  await order.commits(order.work, await behindGateway(test, slow, { databases }));
  assert(order.calls > 1);
});

test("requests that enter two databases in opposite orders do not wait for each other's pools for ever", async (test) => {
  const small = Object.fromEntries(["orders", "stock"].map((name) => [name, plain.library.open(name, undefined, 1)]));
  test.after(() => Promise.all(Object.values(small).map((pool) => pool.end())));
  const [n, gates, shop] = [nextNumber(), [gate(), gate()], client({ databases: small })];
  const request = (names, i) =>
    shop.transact(async (t) => {
      await plain.write(t, names[0], n + i).then(gates[i].open);
      await gates[1 - i];
      await plain.write(t, names[1], n + i);
    });
  await Promise.all(
    [
      ["orders", "stock"],
      ["stock", "orders"],
    ].map(request),
  );
  await assertRows(n, [n, n + 1]);
});

test("with dry pools, only a request that goes against the order of the names is retried, and only once", async (test) => {
  const small = Object.fromEntries(["orders", "stock"].map((name) => [name, plain.library.open(name, undefined, 2)]));
  test.after(() => Promise.all(Object.values(small).map((pool) => pool.end())));
  const shop = client({ databases: small });
  const request = async (_, i) => {
    const [names, starved] = [i % 2 ? ["stock", "orders"] : ["orders", "stock"], []];
    const enter = (t) => t.at(names[0], ignore).then(() => t.at(names[1], ignore));
    const note = (error) => (/no free connection/.test(error.message) && starved.push(error), raise(error));
    // The end of the work is an error, which saves the time for the commits.
    const work = (t) => enter(t).then(() => raise(), note);
    await assert.rejects(shop.transact(work), OutOfStock);
    return starved.length;
  };
  const counts = await Promise.all(Array.from({ length: 16 }, request));
  assert(
    counts.every((count, i) => count <= i % 2),
    String(counts),
  );
});

test("a transaction gives up its connection if independent work waits for that", async (test) => {
  const [orders, n] = [plain.library.open("orders", undefined, 1), nextNumber()];
  test.after(() => orders.end());
  const shop = client({ databases: { orders } });
  let audit;
  const work = async (db) => {
    await db.query(insert(n));
    shop.cluster.patience = 0;
    // The package would look only after five seconds.
    const { setInterval } = globalThis;
    test.mock.method(globalThis, "setInterval", (look) => setInterval(look, 10), { times: 1 });
    await (audit = shop.independent(() => orders.query(insert(n + 1))));
  };
  await assert.rejects(
    shop.begin((t) => t.at("orders", work)),
    /a pool of its own/,
  );
  await audit;
  await assertRows(n, [n + 1], []);
});

test("a service that joins prepares at the end of its outermost block", async () => {
  const n = nextNumber();
  await triumvir.transact(async (t) => {
    for (const name of ["orders", "stock"]) t.add(name, { prepared: true });
    await triumvir.independent(async () => {
      const joined = triumvir.join(t.id);
      await assert.rejects(
        joined.at("stock", () => raise(), { savepoint: true }),
        OutOfStock,
      );
      await joined.at("stock", async () => {
        for (const number of [n, n + 1]) await plain.write(joined, "stock", number);
        await plain.write(joined, "orders", n);
      });
    });
  });
  await assertRows(n, [n], [n, n + 1]);
});

test("a step of a saga uses registered databases, and starts another saga", async () => {
  const [n, stop, next] = [nextNumber(), new AbortController(), triumvir.saga("after-registered")];
  const saga = triumvir.saga("registered").step("write", async (step) => {
    await plain.write(step, "orders", n);
    await next.start(n, null, { transaction: step });
  });
  const worker = saga.work({ concurrency: 1, signal: stop.signal });
  assert.equal(await (await saga.start(n)).wait(), "done");
  stop.abort();
  await Promise.all([worker, next.handle(n).describe(), assertRows(n, [n], [])]);
});

test("`once` at a later block keeps the earlier ones, also if it must create its table", async (test) => {
  const own = await openAll(plain.library, "app");
  test.after(() => Promise.all(Object.values(own).map((pool) => pool.end())));
  const [n, shop] = [nextNumber(), client({ databases: own })];
  const work = (n, id) => (t) =>
    plain.write(t, "stock", n).then(() => plain.write(t, "stock", n + 1, { once: ["late", id] }));
  await shop.transact(work(n, n));
  await assertRows(n, [], [n, n + 1]);
  await assert.rejects(shop.transact(work(nextNumber(), n)), AlreadyDone);
});

test("a RESET, or a SET in a comment, does not reach the next user of the connection", async (test) => {
  const orders = plain.library.open("orders", undefined, 1);
  test.after(() => orders.end());
  const set = (zone) => (isMysql ? `set time_zone = '${zone}'` : `set time zone '${zone}'`);
  orders.on(isMysql ? "connection" : "connect", (connection) => connection.query(set("+03:00")));
  const zone = (db) => plain.value(db.query(isMysql ? "select @@time_zone" : "show timezone"));
  const inPostgres = ["reset timezone -- why", "reset role; reset session authorization; RESET TIME ZONE;", "reset all"];
  for (const sql of isMysql ? [`/*!40101 ${set("+04:00")} */`] : inPostgres) {
    const change = async (db) => {
      await db.query(sql);
      assert.notEqual(await zone(db), "+03:00");
      // After a commit, MariaDB's connection is closed in any case.
      if (isMysql) raise();
    };
    const ended = client({ databases: { orders } }).transact((t) => t.at("orders", change));
    await (isMysql ? assert.rejects(ended, OutOfStock) : ended);
    assert.equal(await zone(orders), "+03:00", sql);
  }
});
