// A version of a library that lacks a member which a protection reads is refused.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sql } from "drizzle-orm";
import { guarded } from "triumvir";
import { LIBRARIES } from "./libraries.mjs";
import { registered } from "./stacks.mjs";

test("Drizzle without the text of its templates is refused", () => {
  const hidden = { getSQL: () => ({ toQuery: (config) => sql`select 1`.toQuery(config) }) };
  return registered.Drizzle.order((db) => db.execute(hidden)).fails(/version of Drizzle is not supported/);
});

test("Prisma without the clients below its extensions is refused", () => {
  const hiding = (client) =>
    new Proxy(client, {
      get(_, name) {
        if (name === "$extends") return (extension) => hiding(client.$extends(extension));
        return name === "$parent" ? undefined : client[name];
      },
    });
  assert.throws(() => guarded(hiding(LIBRARIES.Prisma.open("orders"))), /version of Prisma is not supported/);
});
