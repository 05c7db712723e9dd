// Runs the scripted answers that all packages share. The file explains itself.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { Unknown } from "triumvir";
import { newClient, serve } from "../helpers.mjs";

const { answers, cases } = JSON.parse(readFileSync(new URL("../../../answers.json", import.meta.url)));

class Script {
  runs = [];
  faults = [];
  commits = new Map();

  constructor({ steps, prepared }) {
    this.steps = steps.map((step) => step.split(" ")).filter((step) => !step.includes("+java"));
    this.part = prepared ? { prepared: true } : { request: 1 };
  }

  work(t) {
    assert.deepEqual(this.faults, []);
    this.runs.push(t.id);
    t.add("stock", this.part);
  }

  kind(path, body) {
    if (path === "/v1/transactions") return "begin";
    if (path === `/v1/transactions/${this.runs.at(-1)}/abort`) {
      assert.deepEqual(JSON.parse(body), { participants: ["stock"] });
      return "abort";
    }
    assert.equal(path, `/v1/transactions/${this.runs.at(-1)}/commit`);
    if (this.commits.has(path)) {
      assert.equal(body, this.commits.get(path));
      return "resend";
    }
    assert.deepEqual(JSON.parse(body), { parts: [{ at: "stock", ...this.part }], first_attempt: this.runs[0] });
    this.commits.set(path, body);
    return "commit";
  }

  next(port, kind) {
    const before = this.port;
    this.port = port;
    while (this.steps[0]?.includes("any") && this.steps[0][0] !== kind) this.steps.shift();
    const [expected, answer, ...flags] = this.steps[0] ?? [];
    if (kind === "begin" && expected !== "begin") return answers.begun;
    assert.equal(kind, expected);
    if (flags.includes("elsewhere")) assert.notEqual(port, before);
    if (!flags.includes("any")) this.steps.shift();
    return answers[answer];
  }

  handle = async (request, response) => {
    const { socket, url } = request;
    let answer = answers.forbidden;
    try {
      answer = this.next(socket.localPort, this.kind(url, await text(request)));
    } catch (fault) {
      this.faults.push(fault);
    }
    const { status, body, cut, location, silent } = answer;
    if (silent) return;
    if (!status) return socket.end();
    const id = url.split("/")[3] ?? `00000000-0001-7${randomUUID().slice(15)}`;
    const bytes = Buffer.from((typeof body === "string" ? body : JSON.stringify(body)).replaceAll("$ID", id));
    response.writeHead(status, { "content-length": bytes.length + (cut ? 1 : 0), ...(location && { location }) });
    response.end(bytes, () => cut && socket.end());
  };
}

for (const given of cases) {
  test(`the shared answers: ${given.name}`, async (test) => {
    const script = new Script(given);
    const replicas = await Promise.all([1, 2, 3].map(() => serve(test, script.handle)));
    const scripted = newClient({ replicas, patience: (given.patience ?? 180) * 1000 });
    scripted.cluster.hedge = (given.hedge ?? 1e6) * 1000;
    const error = await scripted.transact((t) => script.work(t)).catch((error) => error);
    assert.deepEqual(script.faults, []);
    assert.deepEqual(
      script.steps.filter((step) => !step.includes("any")),
      [],
    );
    assert.deepEqual([error?.name.toLowerCase() ?? "committed", script.runs.length], [given.result, given.runs]);
    if (error instanceof Unknown) assert.equal(error.id, script.runs.at(-1));
  });
}
