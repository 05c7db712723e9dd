// What the package sends for one commit. A change that adds a statement or a round trip fails here.

import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { canCarry, client, insert, isMariadb, isMysql, newPool, nextNumber, offered, until } from "./shop.mjs";

const FIRST_WORDS = /(?<=^|; )(BEGIN NOT ATOMIC |XA )?\w+/g;
const IN_POSTGRES = ["BEGIN; DECLARE; SELECT", "insert", "CLOSE; PREPARE"];
const IN_MYSQL = ["SET", "XA START", "insert", "INSERT", "SET", "XA END", "XA PREPARE"];
const IN_MARIADB = ["connect", "SET", "XA START", "insert", "BEGIN NOT ATOMIC INSERT; XA END; XA PREPARE; SET; END"];
const CARRIED = [
  "SET",
  "XA START",
  "insert",
  "BEGIN NOT ATOMIC SET; INSERT; SET; XA END; XA PREPARE; SET; END",
  "BEGIN NOT ATOMIC SET; XA COMMIT; END",
];

test("the round trips of a commit", async (test) => {
  await offered();
  const [pool, sent] = [newPool("orders", undefined, 1), []];
  test.after(() => pool.end());
  pool.on(isMysql ? "connection" : "connect", (connection) => {
    const { query } = connection;
    sent.push("connect");
    connection.query = (given, ...rest) => {
      sent.push((given.sql ?? given.text ?? given).match(FIRST_WORDS).join("; "));
      return query.call(connection, given, ...rest);
    };
  });
  const triumvir = client({ databases: { orders: pool } });
  const work = (t) => {
    sent.length = 0;
    return t.at("orders", (db) => db.query(insert(nextNumber())));
  };
  // A caller that retries by itself takes the usual way.
  const options = canCarry ? { firstAttempt: await triumvir.transact((t) => t.id) } : {};
  await triumvir.transact(work, options);
  await triumvir.transact(work, options);
  assert.deepEqual(sent, isMariadb ? IN_MARIADB : isMysql ? IN_MYSQL : IN_POSTGRES);
  // On a busy machine, the adapter may take the branch over.
  if (canCarry) await until(() => triumvir.transact(work).then(() => isDeepStrictEqual(sent, CARRIED)));
});
