// On a connection from a pool of pg, a block does not wait for the answer to BEGIN.

import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import pg from "pg";
import copy from "pg-copy-streams";
import { managed, Unknown } from "triumvir";
import {
  assertRows,
  ignore,
  insert,
  isMysql,
  mistake,
  nextNumber,
  OutOfStock,
  query,
  raise,
  triumvir,
  until,
} from "./shop.mjs";

const INSERT = "insert into t values ($1)";

/** A pool with one connection, which has had a block. It counts round trips, and can misspell BEGIN. */
async function usedPool(test, options) {
  const pool = managed(new pg.Pool({ database: "orders", max: 1, idleTimeoutMillis: 0, ...options }));
  test.after(() => pool.end());
  const used = {
    pool,
    at: (...args) => triumvir.transact((t) => ((used.trips = 0), t.at("orders", pool, ...args))),
  };
  pool.on("connect", ({ connection }) => {
    connection.prependListener("readyForQuery", () => used.trips++);
    const write = connection.stream.write.bind(connection.stream);
    const misspelt = (bytes) => Buffer.from(bytes.toString("latin1").replace("BEGIN", "BEGIM"), "latin1");
    connection.stream.write = (bytes, ...rest) => write(used.misspells ? misspelt(bytes) : bytes, ...rest);
  });
  await used.at((db) => db.query({ name: "insert", text: INSERT, values: [nextNumber()] }));
  return used;
}

const FIRST_QUERIES = {
  parameters: (db, n) => db.query(INSERT, [n]),
  "a known name": (db, n) => db.query({ name: "insert", text: INSERT, values: [n] }),
  "a new name": (db, n) => db.query({ name: `insert ${n}`, text: INSERT, values: [n] }),
  text: (db, n) => db.query(`select 1; ${insert(n)}`),
  "only a name": (db, n) => db.query({ name: "insert", values: [n] }),
  "a pause": (db, n) => setImmediate().then(() => db.query(INSERT, [n])),
  events: (db, n) => once(db.query(new pg.Query(INSERT, [n])), "end"),
  "a call past the handle": (db, n) => pg.Client.prototype.query.call(db, INSERT, [n]),
};

function declare() {
  test("they share a round trip, and the result is the query's own", async (test) => {
    const used = await usedPool(test);
    const { rows, command, rowCount } = await used.at((db) => db.query("select $1::int as a, now() < 'infinity' as b", [7]));
    assert.deepEqual([rows, command, rowCount, used.trips], [[{ a: 7, b: true }], "SELECT", 1, 2]);
    await used.at(ignore);
  });

  for (const [name, first] of Object.entries(FIRST_QUERIES)) {
    test(`with ${name}, it is inside the transaction`, async (test) => {
      const [{ at }, n] = [await usedPool(test), nextNumber()];
      await assert.rejects(
        at((db) => first(db, n).then(() => raise())),
        OutOfStock,
      );
      await assertRows(n, []);
      await at((db) => first(db, n));
      await assertRows(n, [n], []);
    });

    test(`with ${name}, nothing commits alone if BEGIN fails`, async (test) => {
      const [used, n] = [await usedPool(test), nextNumber()];
      used.misspells = true;
      const both = (db) => Promise.allSettled([first(db, n), db.query(insert(n + 1))]);
      await assert.rejects(used.at(both), /BEGIM/);
      await assertRows(n, []);
      used.misspells = false;
      await used.at(ignore);
    });
  }

  test("a first query that fails is an error like any other", async (test) => {
    const { at } = await usedPool(test);
    const missing = { name: "missing", text: "select $1 from missing", values: [1] };
    for (const query of [missing, missing, { ...missing, name: undefined }]) {
      await assert.rejects(
        at((db) => db.query(query)),
        { code: "42P01" },
      );
    }
    for (const values of [[{ a: 1n }], "no array"]) {
      await at(ignore);
      await assert.rejects(
        at((db) => db.query(INSERT, values).catch(ignore)),
        mistake(/failed in the driver/),
      );
    }
  });

  test("a connection that was lost in the pool is replaced, whatever the application throws", async (test) => {
    const [{ at }, n] = [await usedPool(test), nextNumber()];
    let calls = 0;
    const { stream } = await at((db) => db.connection);
    await at((db) => (calls++ || stream.destroy(), db.query(INSERT, [n]).catch(() => raise())));
    await assertRows(n, [n], []);
  });

  test("the session's own lock timeout is kept", async (test) => {
    const { at, pool } = await usedPool(test);
    const timeout = async (db) => (await db.query("show lock_timeout")).rows[0].lock_timeout;
    assert.equal(await at(timeout), "5s");
    await pool.query("set lock_timeout = '1min'");
    assert.equal(await at(timeout), "1min");
  });

  test("each block has its own isolation level", async (test) => {
    const { at } = await usedPool(test);
    const level = async (db) => (await db.query("show transaction_isolation")).rows[0].transaction_isolation;
    for (const isolation of ["serializable", "serializable", undefined, "repeatable read"]) {
      assert.equal(await at(level, { isolation }), isolation ?? "read committed");
    }
  });

  test("the application may discard prepared statements", async (test) => {
    const { at, pool } = await usedPool(test);
    await at(ignore);
    for (const statement of ["discard all", "deallocate all", "do $$ begin execute 'deallocate all'; end $$"]) {
      await pool.query(statement);
      await at(ignore);
    }
  });

  test("a stream that reads the socket itself may come first", async (test) => {
    const { at } = await usedPool(test);
    assert.equal(await at((db) => text(db.query(copy.to("copy (select 7) to stdout")))), "7\n");
  });

  test("the server sees a block that waits before its first query as idle", async (test) => {
    const { at } = await usedPool(test);
    const idle = (db) => `select from pg_stat_activity where pid = ${db.processID} and state = 'idle in transaction'`;
    await at((db) => until(async () => (await query("orders", idle(db))).length));
  });

  test("a lost connection does not hide an unknown outcome", async (test) => {
    const { at } = await usedPool(test);
    let calls = 0;
    const work = async ({ connection }) => {
      if (calls++) return;
      await once(connection.stream.destroy(), "close");
      throw new Unknown("of an independent transaction");
    };
    await assert.rejects(at(work), Unknown);
  });

  test("instrumentation may copy a query", async (test) => {
    class Client extends pg.Client {
      query(query, ...rest) {
        return super.query(typeof query === "object" ? { ...query } : query, ...rest);
      }
    }
    const [{ at }, n] = [await usedPool(test, { Client }), nextNumber()];
    await assert.rejects(
      at((db) => db.query(INSERT, [n]).then(() => raise())),
      OutOfStock,
    );
    await assertRows(n, []);
  });
}

if (!isMysql) describe("BEGIN and the first query", declare);
