import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "esbuild";
import * as imported from "triumvir";
import { messageId, Unavailable } from "triumvir";
import { newClient, serve, setEnvironment } from "../helpers.mjs";

const put = (t) => t.add("keys", { operations: [{ put: { key: t.id, value: "1" } }] });

test("ESM and CommonJS get the same classes", () => {
  const required = createRequire(import.meta.url)("triumvir");
  for (const name of ["Triumvir", ...Object.keys(required)]) assert.equal(imported[name] ?? name, required[name]);
});

test("after a cancelled request, the next one goes to another replica", async (test) => {
  const controller = new AbortController();
  let requests = 0;
  const hung = await serve(test, () => (requests++, controller.abort()));
  const next = await serve(test, (_, response) => response.writeHead(404).end());
  const impatient = newClient({ replicas: [hung, next] });
  await assert.rejects(impatient.transact(put, { signal: controller.signal }), { name: "AbortError" });
  await assert.rejects(impatient.transact(put), /status 404/);
  assert.equal(requests, 1);
});

test("without an answer, the error says that the proxy is not used", async (test) => {
  const closing = await serve(test, ({ socket }) => socket.destroy());
  setEnvironment(test, { HTTP_PROXY: `http://${closing}` });
  const isExplained = (error) =>
    error instanceof Unavailable && /directly, and does not use \w+_proxy/i.test(error.message);
  await assert.rejects(newClient({ replicas: [closing], patience: 0 }).transact(assert.fail), isExplained);
});

test("a change whose first request has no answer is unknown, whatever refuses its retry", async (test) => {
  for (const [code, status] of Object.entries({ TV0063: 404, TV0064: 409, TV0065: 429, TV0012: 400 })) {
    let requests = 0;
    const refusal = JSON.stringify({ code, applied: "not-applied", retry: "no" });
    const replica = await serve(test, (_, response) =>
      requests++ % 3 ? response.writeHead(status).end(refusal) : response.writeHead(502).end(),
    );
    const client = newClient({ replicas: [replica] });
    const order = client.saga("order");
    const calls = [() => order.start(1), () => order.handle(1).cancel(), () => order.unschedule("daily")];
    if (status !== 409) calls.push(() => client.abort("0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21"));
    for (const call of calls) {
      await assert.rejects(call, imported.Unknown);
      await assert.rejects(call, imported.Refused);
    }
  }
});

test("the id of a message", () => {
  const bytes = (all) => Object.fromEntries(Object.entries(all).map(([name, value]) => [name, Buffer.from(value)]));
  const kafka = (headers) => ({
    topic: "a",
    partition: 1,
    message: { offset: "7", timestamp: "9", headers: bytes(headers) },
  });
  const rdkafka = { topic: "a", partition: 1, offset: 7, timestamp: 9, headers: [bytes({ triumvir_id: "x" })] };
  const nats = (headers) => ({
    subject: "a",
    sid: 1,
    headers,
    info: { stream: "s", streamSequence: 3, timestampNanos: 5000 },
  });
  for (const [id, ...args] of [
    ["x", kafka({ triumvir_id: "x" })],
    ["x", kafka({ triumvir_id: "x", triumvir_topic: "a" })],
    ["a/1/7/9", kafka({ triumvir_id: "x", triumvir_topic: "b" })],
    ["y", kafka({ triumvir_id: "x", id: "y" }), { header: "id" }],
    ["x", rdkafka],
    ["x", nats(new Map([["Nats-Msg-Id", "x"]]))],
    ["s/3/5", nats()],
    ["x", { fields: {}, properties: { messageId: "x" } }],
    ["7", { message_id: 7 }],
  ]) {
    assert.equal(messageId(...args), id);
  }
  assert.throws(() => messageId(kafka({}), { header: "id" }), RangeError);
  assert.throws(() => messageId({ fields: {}, properties: {} }), RangeError);
  assert.throws(() => messageId(kafka({}).message), TypeError);
});

test("`managed` says once why not to use it", async (test) => {
  const directory = await mkdtemp(join(tmpdir(), "triumvir-"));
  test.after(() => rm(directory, { recursive: true }));
  const outfile = join(directory, "bundle.mjs");
  const stdin = { contents: 'export * from "triumvir"', resolveDir: fileURLToPath(new URL(".", import.meta.url)) };
  await build({ stdin, outfile, bundle: true, minify: true, format: "esm", platform: "node" });
  const program = `const { managed } = await import(${JSON.stringify(outfile)});
    for (const _ of [1, 2]) managed({ getTypeParser() {}, query() {} });`;
  const { stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program]);
  assert.equal(stderr.match(/Use `guarded`/g).length, 1);
});
