// Local steps on a server of their own, whose binary log has statements. InnoDB then refuses writes at READ COMMITTED.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import mysql from "mysql2/promise";
import { Refused } from "triumvir";
import { client, ending, ignore, isMariadb, nextNumber, raise, until, working } from "./shop.mjs";

/** Returns a pool. */
async function startServer(test) {
  const directory = await mkdtemp(`${tmpdir()}/binlog`);
  const [socketPath, init] = [`${directory}/data/socket`, `${directory}/init.sql`];
  await writeFile(init, "create database test;\n");
  const script = fileURLToPath(new URL("../../../crates/triumvir-testkit/src/database.sh", import.meta.url));
  const own = ["--skip-networking", `--init-file=${init}`, "--log-bin", "--binlog-format=STATEMENT"];
  const server = spawn(script, ["--light", "run", "mariadb", directory, "0", ...own], { stdio: "ignore" });
  const [exit, pool] = [once(server, "exit"), mysql.createPool({ socketPath, user: "root", database: "test" })];
  test.after(async () => {
    await pool.end().catch(ignore);
    server.kill("SIGKILL");
    await exit;
    await rm(directory, { recursive: true });
  });
  await until(() => pool.query("do 0").catch(ignore));
  return pool;
}

test("with a binary log of statements, a step is refused, and expired markers go", { skip: !isMariadb }, async (test) => {
  const [own, kind] = [await startServer(test), `binlog-${nextNumber()}`];
  const saga = (write) => client({ databases: { own } }).saga(kind).local("write", "own", write, { timeout: 300_000 });
  const refusing = saga(() => raise(new Refused("no")));
  let stop = working(test, refusing);
  assert.equal(await ending(refusing.start(1)), "undone");
  await stop();

  await own.query("insert into triumvir_step values ('old', ?, 1, '-', '-', false, 'null')", [kind]);
  stop = working(test, saga(ignore));
  assert.equal(await ending(saga(ignore).start(2)), "done");
  await until(async () => !(await own.query("select 1 from triumvir_step where id = 'old'"))[0].length);
  await stop();
});
