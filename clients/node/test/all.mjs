// One process runs all tests, so that they share one cluster.

import "./contract.mjs";
import "./careless.mjs";
import "./once.mjs";
import "./sagas.mjs";
import "./fake.mjs";
import "./client.mjs";
import "./answers.mjs";
import "./programs.mjs";
