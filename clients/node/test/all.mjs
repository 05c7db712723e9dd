// One process runs all tests, so that they share one cluster.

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
import "./fake.mjs";
import "./programs.mjs";
import { isMysql } from "./server.mjs";

if (!isMysql) await import("./patient.mjs");

// In MySQL, the tests' user cannot create a database.
if (!isMysql) await import("./relay.mjs");

// These use no database.
if (!isMysql) await import("./paths.mjs");
if (!isMysql) await import("./tokens.mjs");
if (!isMysql) await Promise.all(["client", "transport", "answers", "fake-sagas"].map((name) => import(`./${name}.mjs`)));
