// Runs the SQL texts that the scanners of all packages share. The file explains itself.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { changesSession, endsWithoutXa, isolationIn, nameIn, ofMysql, ofPostgres } from "../../dist/branches/statements.js";
import { isTransient } from "../../dist/branches/transient.js";

const { cases, errors, without_xa: withoutXa } = JSON.parse(readFileSync(new URL("../../../statements.json", import.meta.url)));

function kindOf(statement, server) {
  const { verb, mistake } = statement;
  if (verb === "set") return changesSession(statement, server) ? "set-session" : "set-local";
  return mistake ? "other-end" : verb.replace("other", "ordinary").replace(" ", "-");
}

for (const [server, scan] of Object.entries({ postgres: ofPostgres, mariadb: ofMysql })) {
  // After the first statement, MariaDB itself refuses an end, so only the settings count.
  const needed = (kinds) => kinds.filter((kind, place) => server === "postgres" || !place || kind === "set-session");
  for (const given of cases.filter((one) => [server, "both"].includes(one.server))) {
    test(`the shared statements, in ${server}: ${given.name}`, () => {
      const found = scan(given.sql);
      assert.deepEqual(needed(found.map((one) => kindOf(one, server))), needed(given.kinds));
      assert.equal(found.some(({ mistake }) => mistake), given.kinds.includes("other-end"));
      if (given.savepoint) assert.equal(nameIn(found[0]), given.savepoint);
      if (given.kinds[0] === "begin") assert.equal(isolationIn(found[0]), given.isolation);
    });
  }
}

test("the shared statements that end a transaction without XA are found", () => {
  assert.deepEqual([...withoutXa.ends, ...withoutXa.keeps].filter((sql) => ofMysql(sql).some(endsWithoutXa)), withoutXa.ends);
});

test("the shared errors of MariaDB that are transient, such as a full table, are retried", () => {
  const isRetried = (errno) => isTransient(Object.assign(new Error("of MariaDB"), { errno, sqlState: "HY000" }));
  assert.deepEqual([...errors.transient, ...errors.final].filter(isRetried), errors.transient);
});
