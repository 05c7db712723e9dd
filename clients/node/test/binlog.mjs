// Local steps on a server of their own, whose binary log has statements. InnoDB then refuses writes at READ COMMITTED.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { promisify } from "node:util";
import mysql from "mysql2/promise";
import { Refused } from "triumvir";
import { client, ending, ignore, isMariadb, nextNumber, raise, until, working } from "./shop.mjs";

/** Returns a pool. */
async function startServer(test) {
  const directory = await mkdtemp(`${tmpdir()}/binlog`);
  const socketPath = `${directory}/socket`;
  const both = ["--no-defaults", `--datadir=${directory}/data`, `--tmpdir=${directory}`, "--innodb-log-file-size=4M"];
  await promisify(execFile)("mariadb-install-db", [...both, "--auth-root-authentication-method=normal"]);
  const own = ["--user=root", "--skip-networking", `--socket=${socketPath}`, "--log-bin", "--binlog-format=STATEMENT"];
  const server = spawn("mariadbd", [...both, ...own], { stdio: "ignore", env: { PATH: `${process.env.PATH}:/usr/sbin` } });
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
