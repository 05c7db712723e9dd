import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUIDv7 } from "node:crypto";
import { mkdir, mkdtempDisposable, symlink, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import * as imported from "triumvir";
import { messageId, Unavailable } from "triumvir";
import { newClient, serve, setEnvironment } from "../helpers.mjs";

const put = (t) => t.add("keys", { operations: [{ put: { key: t.id, value: "1" } }] });

test("ESM and CommonJS get the same classes", () => {
  const required = createRequire(import.meta.url)("triumvir");
  for (const name of ["Triumvir", ...Object.keys(required)]) assert.equal(imported[name] ?? name, required[name]);
});

test("a TypeScript project in CommonJS compiles and runs", async () => {
  await using project = await mkdtempDisposable(join(tmpdir(), "triumvir-"));
  const [cwd, own] = [project.path, fileURLToPath(new URL("../..", import.meta.url))];
  await mkdir(join(cwd, "node_modules"));
  await symlink(own, join(cwd, "node_modules/triumvir"));
  const program = `import { Triumvir } from "triumvir";
    import { TestServer } from "triumvir/testing";
    class Client extends Triumvir {}
    const kind: string = new Client().saga("order").kind;
    console.log(kind, typeof TestServer.start, typeof require);`;
  await writeFile(join(cwd, "main.cts"), program);
  const node = (...args) => promisify(execFile)(process.execPath, args, { cwd });
  const types = ["--types", "node", "--typeRoots", join(own, "node_modules/@types"), "--skipLibCheck"];
  await node(join(own, "node_modules/typescript/bin/tsc"), "--module", "nodenext", "--target", "es2025", ...types, "main.cts");
  assert.deepEqual(await node("main.cjs"), { stdout: "order function function\n", stderr: "" });
});

test("a setting that does not exist names what to use", async (test) => {
  assert.throws(() => newClient({ strict: true }), /TypeError: delete the option `strict`/);
  await using directory = await mkdtempDisposable(join(tmpdir(), "triumvir-"));
  await writeFile(join(directory.path, "ca.crt"), "");
  const replica = await serve(test, (_, response) => response.writeHead(404).end());
  setEnvironment(test, { REPLICAS: replica, CREDENTIALS: "", TRIUMVIR_REPLICAS: "", TRIUMVIR_CREDENTIALS: "" });
  await assert.rejects(newClient().transact(assert.fail), /TypeError: set TRIUMVIR_REPLICAS/);
  process.env.CREDENTIALS = directory.path;
  assert.throws(() => newClient({ replicas: replica }), /TypeError: set TRIUMVIR_CREDENTIALS/);
});

test("a request is retried while a new cluster raises its feature level", async (test) => {
  const problem = { code: "TV0001", reason: "feature-level", retry: "same-request", applied: "not-applied" };
  const answers = [[503, problem], [200, { state: "starting" }]];
  const replica = await serve(test, (_, response) => {
    const [status, answer] = answers.shift();
    response.writeHead(status).end(JSON.stringify(answer));
  });
  await newClient({ replicas: [replica] }).saga("order").start(1);
  assert.deepEqual(answers, []);
});

test("`parts` shows the parts as the cluster gets them", async (test) => {
  let sent;
  const replica = await serve(test, async (request, response) => {
    sent = await json(request);
    response.end(JSON.stringify({ id: randomUUIDv7(), participants: [], results: {} }));
  });
  const { parts } = await newClient({ replicas: [replica] }).transact((t) => {
    const message = { to: "a", data: Buffer.from([255]), key: Buffer.from("k"), headers: { h: Buffer.from([0]) } };
    t.add("events", { publish: [message] });
    t.add("events", { publish: [Object.assign(message, { data: 2n ** 64n, key: undefined, headers: undefined })] });
    return t;
  });
  const first = { to: "a", base64: "/w==", key: "k", headers: { h: { hex: "00" } } };
  assert.deepEqual(parts.events.publish, [first, { to: "a", data: "18446744073709551616" }]);
  assert.deepEqual(sent.parts, [{ at: "events", publish: [first, { to: "a", data: 2 ** 64 }] }]);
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
