// One process runs all tests, so that they share one cluster.

import "./contexts.mjs";
import "./contract.mjs";
import "./careless.mjs";
import "./registered.mjs";
import "./inner.mjs";
import "./orms.mjs";
import "./sessions.mjs";
import "./failures.mjs";
import "./once.mjs";
import "./sagas.mjs";
import "./fake.mjs";
import "./programs.mjs";
import { isMysql } from "./server.mjs";

// These use no database.
if (!isMysql) await Promise.all([import("./client.mjs"), import("./transport.mjs"), import("./answers.mjs")]);
