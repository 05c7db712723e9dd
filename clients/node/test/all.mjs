// One process runs all tests, so that they share one cluster.

import "./contract.mjs";
import "./careless.mjs";
import "./begin.mjs";
import "./once.mjs";
import "./sagas.mjs";
import "./fake.mjs";
import "./client.mjs";
import "./transport.mjs";
import "./answers.mjs";
import "./programs.mjs";
