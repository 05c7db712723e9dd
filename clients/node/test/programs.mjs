// The programs of the manual run as they stand. They are for PostgreSQL.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { promisify } from "node:util";
import { cluster, isMysql, query } from "./shop.mjs";

const read = (path) => readFile(new URL(`../../../docs/${path}`, import.meta.url), "utf8");

/** In the package's directory, the program finds the package and the drivers. */
function run(program, ...args) {
  const options = { cwd: new URL("..", import.meta.url), env: { ...process.env, TRIUMVIR_REPLICAS: cluster.replicas } };
  return promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program, "program", ...args], options);
}

if (!isMysql) {
  test("the pages' programs and the example place their orders", async () => {
    await query("orders", "create table placed_orders (number int primary key, item text)");
    await query("stock", "create table items as select 'book' as name, 10 as in_stock");
    for (const page of ["node", "drivers-node"]) await run(/```js\n(.*?)```/s.exec(await read(`use/${page}.md`))[1]);
    await run(await read("examples/node/client/with_knex.mjs"), "9", "book");
    assert.equal((await query("orders", "select from placed_orders")).length, 3);
    assert.deepEqual(await query("stock", "select in_stock from items"), [{ in_stock: 7 }]);
  });
}
