// Runs the random programs of tests/clients/careless/run.py, which describes them.

import { createInterface } from "node:readline";
import { Triumvir, Unknown } from "triumvir";
import { LIBRARIES, openAll, stray } from "./libraries.mjs";

class Again extends Error {}

const stacks = {};
for (const [name, library] of Object.entries(LIBRARIES)) {
  const databases = await openAll(library);
  const client = new Triumvir({ databases, retryOn: (error) => error instanceof Again, logger: { warn() {} } });
  stacks[name] = { library, databases, client };
}

async function interpret({ library, databases, client }, program) {
  const controller = new AbortController();
  let [attempt, last] = [-1];
  const OPS = {
    at: ({ database, body }, t) => t.at(database, (db) => follow(body, t, db).finally(() => (last = db))),
    write: ({ n }, _, db) => library.write(db, n + attempt),
    sql: ({ text }, _, db) => library.run(db, text),
    inner: ({ body }, t, db) => library.transaction(db, (inner) => follow(body, t, inner)),
    nested: ({ body }, t, db) => client.transact((inner) => follow(body, inner, db), { transaction: t }),
    try: ({ body }, t, db) => follow(body, t, db).catch(() => {}),
    throw: () => Promise.reject(new Error("the program's own error")),
    conflict: () => attempt || Promise.reject(new Again()),
    stray: ({ database, n }) => stray(library, databases[database], n + attempt),
    late: ({ n }) => library.write(last, n + attempt),
    cancel: () => controller.abort(),
    async parallel({ bodies }, t, db) {
      const results = await Promise.allSettled(bodies.map((body) => follow(body, t, db)));
      for (const { status, reason } of results) if (status === "rejected") throw reason;
    },
  };
  async function follow(body, t, db) {
    for (const op of body) await OPS[op.op](op, t, db);
  }
  try {
    await client.transact((t) => (attempt++, follow(program, t)), { signal: controller.signal });
    return { outcome: "committed", attempts: attempt + 1 };
  } catch (error) {
    return { outcome: error instanceof Unknown ? "unknown" : "failed", attempts: attempt + 1, error: String(error) };
  }
}

console.log(JSON.stringify({ stacks: Object.keys(stacks).map((name) => ({ name, lacks: [] })) }));
for await (const line of createInterface(process.stdin)) {
  const { stack, programs } = JSON.parse(line);
  console.log(
    JSON.stringify({ results: await Promise.all(programs.map((program) => interpret(stacks[stack], program))) }),
  );
}
await Promise.all(
  Object.values(stacks).flatMap(({ library, databases }) => Object.values(databases).map(library.close)),
);
