// Copies of the package that cannot share transactions never run in one process.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

// The release ebf3a2f2 does this while it loads.
const OLDER = 'globalThis[Symbol.for("triumvir.1.scopes")] ??= new async_hooks.AsyncLocalStorage()';
const CURRENT = 'require("triumvir")';
const refused = (load) => `assert.throws(() => ${load}, /two releases of the package/)`;
const run = (...lines) => promisify(execFile)(process.execPath, ["-e", lines.join(";")], { cwd: new URL(".", import.meta.url) });

test("the package does not load after an older release, however often that is tried", () =>
  assert.doesNotReject(run(OLDER, refused(CURRENT), refused(CURRENT), refused('require("triumvir/testing")'))));

test("an older release does not load after the package, however often that is tried", () =>
  assert.doesNotReject(run(CURRENT, refused(OLDER), refused(OLDER))));
