// MariaDB with a binary log prepares the work, because its crash would take back a commit in one phase.

import assert from "node:assert/strict";
import { test } from "node:test";
import { LIBRARIES } from "./libraries.mjs";
import { assertThroughCluster, opened } from "./one-phase-helpers.mjs";
import { assertRows, client, isMariadb, nextNumber, query, warnings } from "./shop.mjs";

const skip = !isMariadb || !(await query("orders", "select 1 from dual where @@log_bin")).length;

for (const [name, library] of Object.entries(LIBRARIES)) {
  test(`with a binary log, a single writer of ${name} goes through the cluster`, { skip }, async (test) => {
    const own = client({ databases: { orders: await opened(test, "orders", library) }, onePhase: true });
    warnings.length = 0;
    for (const n of [nextNumber(), nextNumber()]) {
      await assertThroughCluster(own, (t) => t.at("orders", (db) => library.write(db, n)));
      await assertRows(n, [n], []);
    }
    assert.equal(warnings.filter((text) => text.includes("has a binary log")).length, 1);
  });
}
