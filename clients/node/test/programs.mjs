// The programs of the manual run as they stand. They are for PostgreSQL.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { before, describe, test } from "node:test";
import { promisify } from "node:util";
import { cluster, ending, isMysql, nextNumber, query, setEnvironment, triumvir, until } from "./shop.mjs";

const read = (path) => readFile(new URL(`../../../docs/${path}`, import.meta.url), "utf8");

/** In the package's directory, the program finds the package and the drivers. */
function run(program, ...args) {
  const options = { cwd: new URL("..", import.meta.url), env: { ...process.env, TRIUMVIR_REPLICAS: cluster.replicas } };
  return promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program, "program", ...args], options);
}

if (!isMysql) {
  test("the pages' programs and the example place their orders", async () => {
    await query("orders", "create table placed_orders (number int primary key, item text)");
    await query("stock", "create table items as select 'book' as name, 10 as in_stock");
    for (const page of ["node", "drivers-node"]) await run(/```js\n(.*?)```/s.exec(await read(`use/${page}.md`))[1]);
    await run(await read("examples/node/client/with_knex.mjs"), "9", "book");
    assert.equal((await query("orders", "select from placed_orders")).length, 3);
    assert.deepEqual(await query("stock", "select in_stock from items"), [{ in_stock: 7 }]);
  });

  describe("the examples of sagas", { concurrency: true }, declare);

  test("the NestJS application has the code of its page, places whole orders, and stops", async (test) => {
    const [source, page] = await Promise.all([read("examples/node/nestjs/main.ts"), read("use/nestjs.md")]);
    for (const [, code] of page.matchAll(/```ts\n(.*?)```/gs)) assert(source.includes(code), code);
    const number = 1000 + nextNumber();
    const item = `pen ${number}`;
    await query("orders", "create table if not exists placed_orders (number int primary key, item text)");
    await query("stock", `create table if not exists items (name text, in_stock int); insert into items values ('${item}', 1)`);
    const { default: typescript } = await import("typescript");
    const compilerOptions = { target: "es2025", module: "esnext", experimentalDecorators: true, emitDecoratorMetadata: true };
    setEnvironment(test, { PORT: "0" });
    const running = run(typescript.transpileModule(source, { compilerOptions }).outputText);
    test.after(() => running.child.kill("SIGKILL"));
    let text = "";
    running.child.stdout.on("data", (more) => (text += more));
    const line = /listening at (\S+)\n/;
    await Promise.race([running, until(() => line.test(text))]);
    const post = async (number) => {
      const [headers, body] = [{ "content-type": "application/json" }, JSON.stringify({ number, item })];
      return (await fetch(`${line.exec(text)[1]}/orders`, { method: "POST", headers, body })).status;
    };
    assert.deepEqual([await post(number), await post(number + 1)], [201, 409]);
    assert.equal(await ending(triumvir.saga("shipping").handle(number)), "done");
    assert.deepEqual(await query("orders", `select number from placed_orders where item = '${item}'`), [{ number }]);
    assert.deepEqual(await query("stock", `select in_stock from items where name = '${item}'`), [{ in_stock: 0 }]);
    running.child.kill("SIGTERM");
    await assert.rejects(running, { signal: "SIGTERM" });
  });
}

function declare() {
  const source = (name) => read(`examples/sagas/node/${name}.mjs`);
  const output = async (name, ...args) => (await run(await source(name), ...args)).stdout;

  before(async () => {
    await query("orders", "create table if not exists placed_orders (number int primary key, item text)");
    await query("stock", "create table if not exists items (name text, in_stock int)");
    await query("stock", "insert into items values ('lamp', 5)");
  });

  test("a checkout places its order, or puts its item back", async () => {
    const [paid, declined] = await Promise.all([
      output("checkout", "101", "lamp", "paid"),
      output("checkout", "102", "lamp", "declined"),
    ]);
    assert.match(paid, /checkout 101 is done/);
    assert.match(declined, /checkout 102 is undone/);
    assert.match(paid + declined, /voiding the session/);
    assert.deepEqual(await query("orders", "select number from placed_orders where item = 'lamp'"), [{ number: 101 }]);
    assert.deepEqual(await query("stock", "select in_stock from items where name = 'lamp'"), [{ in_stock: 4 }]);
  });

  test("a payment waits for its webhook only if it needs one", async () => {
    const ends = (await output("webhook")).match(/payment.*/g);
    assert.deepEqual(ends, ["payment/1 is done", "payment/2 is done", "payment/3 is undone"]);
  });

  test("a reminder comes at the date to which it was moved", async () => {
    const [, due, sent] = /due at (.*), sent at (.*)\n(.*\n)*the reminder is done/.exec(await output("reminder"));
    assert(due <= sent, `${due} ${sent}`);
  });

  test("a report is sent by its schedule", async (test) => {
    const running = run(await source("report"), "* * * * * *");
    test.after(() => (running.child.kill(), triumvir.saga("report").unschedule("morning")));
    let text = "";
    running.child.stdout.on("data", (more) => (text += more));
    const line = /(morning@\S+\+0[12]:00) to sales@example.com: \d+ orders/;
    await Promise.race([running, until(() => line.test(text))]);
    running.child.kill("SIGINT");
    await running;
    assert.equal(await ending(triumvir.saga("report").handle(line.exec(text)[1])), "done");
  });
}
