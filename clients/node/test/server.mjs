// The database server of this run.

import assert from "node:assert/strict";
import mysql from "mysql2/promise";
import pg from "pg";

const { MYSQL_TCP_PORT, PGHOST, PGPORT, PGUSER } = process.env;
assert(MYSQL_TCP_PORT || PGHOST, "the tests need a server: set PGHOST, PGPORT and PGUSER, or MYSQL_TCP_PORT");

export const isMysql = Boolean(MYSQL_TCP_PORT);
export const DATABASES = ["orders", "stock"];

let detour;

/** Lets the pools that `open` makes at once connect to this port of a proxy. */
export function through(port, open) {
  detour = { host: "127.0.0.1", port };
  try {
    return open();
  } finally {
    detour = undefined;
  }
}

/** In MySQL, the application's user is not the adapter's, which can neither see nor end its connections. */
export function settings(database, user = isMysql ? "shop" : PGUSER) {
  return { ...(isMysql && { host: "127.0.0.1", port: Number(MYSQL_TCP_PORT) }), user, database, ...detour };
}

export function newPool(database, user, max = 10) {
  const given = settings(database, user);
  return isMysql ? mysql.createPool({ ...given, connectionLimit: max }) : new pg.Pool({ ...given, max });
}

export const url = (database) =>
  isMysql
    ? `mysql://app@127.0.0.1:${MYSQL_TCP_PORT}/${database}`
    : `postgres://${PGUSER}@${PGHOST}:${PGPORT}/${database}`;
export const rowsOf = (result) => result.rows ?? result[0];
export const insert = (n) => `insert into t values (${n})`;
