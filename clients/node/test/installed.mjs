// release.sh runs this in a project that has only the package.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { Triumvir } from "triumvir";
import { LocalCluster } from "triumvir/testing";

assert.equal(createRequire(import.meta.url)("triumvir").Triumvir, Triumvir);
const cluster = await LocalCluster.start({ orders: "kv", stock: "kv" });
try {
  const client = new Triumvir({ replicas: cluster.replicas });
  const id = await client.transact((t) => {
    t.add("orders", { operations: [{ put: { key: "42", value: "book" } }] });
    t.add("stock", { operations: [{ add: { key: "book", delta: -1 } }] });
    return t.id;
  });
  assert.equal(await client.abort(id), "committed");
} finally {
  await cluster.stop();
}
