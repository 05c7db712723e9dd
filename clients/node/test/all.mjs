// One process runs all tests that need servers, so that they share one cluster. It loads every file in this directory
// that imports the test runner. The lists only fix the order of some, so a new file needs no entry.

import { readdirSync, readFileSync } from "node:fs";
import "./contexts.mjs";
import "./contract.mjs";
import "./careless.mjs";
import "./registered.mjs";
import "./inner.mjs";
import "./orms.mjs";
import "./objects.mjs";
import "./sessions.mjs";
import "./costs.mjs";
import "./failures.mjs";
import "./once.mjs";
import "./sagas.mjs";
import "./workers.mjs";
import "./local.mjs";
import "./crashes.mjs";
import "./outbox.mjs";
import "./programs.mjs";
import { isMysql } from "./server.mjs";

// These need PostgreSQL, or use no database. In MySQL, the tests' user cannot create the relay's database.
const NOT_WITH_MYSQL = [
  "patient.mjs", "relay.mjs", "paths.mjs", "tokens.mjs", "client.mjs", "busy.mjs", "prisma8.mjs", "engine.mjs",
  "engine-sagas.mjs", "operations.mjs", "results.mjs",
];

const here = new URL(".", import.meta.url);
const hasTests = (name) => /\.[cm]?js$/.test(name) && /["']node:test["']/.test(readFileSync(new URL(name, here), "utf8"));
const others = readdirSync(here).filter((name) => hasTests(name) && !NOT_WITH_MYSQL.includes(name));
for (const name of isMysql ? others : [...others, ...NOT_WITH_MYSQL]) await import(`./${name}`);
