// Runs the cases of carried votes that all packages share. The file explains itself. The databases and the cluster are
// scripted.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { json } from "node:stream/consumers";
import { beforeEach, test } from "node:test";
import { gate, ignore, newClient, serve, until } from "../helpers.mjs";

const { cases } = JSON.parse(readFileSync(new URL("../../../carried.json", import.meta.url)));
const OUTCOMES = {
  recorded: [200, { outcome: "recorded", results: {} }],
  committed: [200, { outcome: "committed", results: {} }],
  aborted: [409, { code: "TV0030", applied: "not-applied", retry: "new-transaction", cause: { participant: "db0" } }],
  unknown: [504, { code: "TV0003", applied: "unknown", retry: "same-request" }],
  "ended-otherwise": [500, { code: "TV0047", applied: "unknown", retry: "no" }],
  forbidden: [403, { code: "TV0053", applied: "not-applied", retry: "no" }],
};
// Each step is one message, which has nothing else.
const MESSAGES = { vote: "BEGIN NOT ATOMIC SET [^;]+; %; more; END", commit: "BEGIN NOT ATOMIC assert; %; END" };

// No step runs out of time by itself, however busy the machine is. The script ends the second of a step.
const seconds = new Set();
const endSecond = () => seconds.forEach((timer) => (seconds.delete(timer), timer.end()));
beforeEach((test) => {
  const { setTimeout, clearTimeout } = globalThis;
  test.mock.method(globalThis, "setTimeout", (end, millis, ...rest) => {
    if (millis !== 1000 && millis !== 2000) return setTimeout(end, millis, ...rest);
    const timer = { end };
    return (seconds.add(timer), timer);
  });
  test.mock.method(globalThis, "clearTimeout", (timer) => seconds.delete(timer) || clearTimeout(timer));
});

/** One case, with its cluster and its drivers. */
class Script {
  faults = [];
  held = new Set();
  begins = 0;
  onSend = ignore;

  static async start(test, databases, answers) {
    const script = Object.assign(new Script(), { databases, answers });
    const drivers = Object.fromEntries(databases.map((kind, i) => [`db${i}`, script.driver(kind, i)]));
    script.voters = databases.map((_, i) => `00${9 - i}`).reverse().join("");
    script.client = newClient({ replicas: [await serve(test, script.handle)], databases: drivers, patience: 0 });
    return script;
  }

  /** Returns the answer to a step. */
  note(step) {
    this.onSend(step);
    if (/\d/.test(step) || !this.sent.includes(step)) this.sent.push(step);
    if (this.answers[step] === "silent") setImmediate(endSecond);
    return this.answers[step];
  }

  driver(kind, i) {
    const withSession = async (work) => {
      const own = { kind, i };
      const close = async () => {
        if (kind === "mariadb" && !own.isLost) this.note(`close ${i}`);
        own.isClosed = true;
      };
      this.held.add(own);
      await work({ handle: {}, joinsStatements: true, close, query: (all) => this.query(own, all.join("; ")) }).catch(ignore);
      if (own.isBusy && !own.isClosed) this.faults.push(`db${i} goes back with a running statement`);
      this.held.delete(own);
    };
    return { kind, withSession };
  }

  async query(own, text) {
    const { kind, i } = own;
    if (!this.held.has(own) || own.isClosed || /XA ROLLBACK/.test(text)) this.faults.push(`db${i} gets ${text}`);
    if (own.isLost) throw own.isLost;
    const fits = ([step, form]) => new RegExp(`^${form.replace("%", `${step} ${this.id} ${this.voters}`)}$`).test(text);
    const [step] = Object.entries(MESSAGES).find(fits) ?? (/PREPARE/.test(text) ? ["prepare"] : []);
    if (!step) return kind === "mariadb" ? "MariaDB" : "read committed,5s,,";
    const answer = this.note(`${step} ${i}`);
    if (!answer) return undefined;
    if (answer === "silent") return ((own.isBusy = true), gate());
    const fields = { errno: answer === "unproved" ? 1231 : 1105, sqlState: "HY000" };
    const error = Object.assign(new Error(step), answer === "lost" ? { code: "ECONNRESET" } : fields);
    if (answer === "lost") own.isLost = error;
    this.failure ??= error;
    throw error;
  }

  describe(name) {
    const [i, all] = [Number(name.slice(2)), "{txn} {voters}"];
    const kind = this.databases[i];
    const statements = { vote: [`vote ${all}`, "more"], commit: ["assert", `commit ${all}`] };
    const carried = { voter: `00${9 - i}`, lock: `1${i}`, unproved: "1231", ...statements };
    const said = { lacks: { not_carried: "no offer" } }[this.answers[`offer ${i}`]] ?? { carried };
    this.begins++;
    return { kind, first: ["begin"], identity: { query: "name", value: "" }, ...said };
  }

  answer(url, { participants, parts, wait, carried, not_carried }) {
    if (url.endsWith("/abort")) return (this.note("abort"), [200, { outcome: "aborted" }]);
    if (!url.endsWith("/commit")) {
      assert.equal(url, `/v1/transactions${participants.length ? "?carries=true" : ""}`);
      const id = `00000000-0001-7${randomUUID().slice(15)}`;
      return [200, { id, participants: participants.map((name) => this.describe(name)) }];
    }
    let step = not_carried ? "request" : "request without a word";
    if (carried) {
      step = !carried.proved ? "ask" : wait ? "record" : "hand over";
      const locks = this.databases.map((_, i) => `1${i}`).join();
      assert.deepEqual(carried, { voters: this.voters, locks, proved: !not_carried });
      assert.deepEqual(parts, this.databases.map((_, i) => ({ at: `db${i}`, prepared: true })));
    }
    assert.equal(wait, step === "record" ? "recorded" : undefined);
    const answer = this.note(step) ?? (step === "record" ? "recorded" : "committed");
    // The client repeats such a request until its time is over.
    if (answer === "unknown") setImmediate(endSecond);
    return OUTCOMES[answer];
  }

  handle = async (request, response) => {
    let answer = OUTCOMES.forbidden;
    try {
      answer = this.answer(request.url, await json(request));
    } catch (fault) {
      this.faults.push(fault);
    }
    if (answer) response.writeHead(answer[0]).end(JSON.stringify(answer[1]));
  };

  /** Runs one attempt, and checks its result and what it has sent. */
  async attempt(result, sends, options) {
    let hooks = 0;
    [this.sent, this.failure] = [[], undefined];
    const work = async (t) => {
      this.id = t.id;
      for (const i of this.databases.keys()) await t.at(`db${i}`, ignore);
      t.onCommit(() => hooks++);
    };
    const error = await this.client.begin(work, options).catch((error) => error);
    const told = error && error === this.failure ? "failed" : (error?.name.toLowerCase() ?? "committed");
    assert.deepEqual(this.faults, []);
    assert.deepEqual([told.replace("conflict", "aborted"), hooks, this.held.size], [result, error ? 0 : 1, 0]);
    assert.deepEqual(this.sent.toSorted(), sends.flat().sort());
    const groups = this.sent.map((step) => sends.findIndex((group) => group.includes(step)));
    for (const [at, step] of this.sent.entries()) {
      const isInOrder = step.startsWith("close") || groups.slice(at).every((later) => later >= groups[at]);
      assert(isInOrder, `${step} comes too early: ${this.sent}`);
    }
  }
}

for (const { name, databases, answers, sends, result } of cases) {
  test(`the shared cases of carried votes: ${name}`, async (test) => {
    await (await Script.start(test, databases, answers)).attempt(result, sends);
  });
}

const BOTH = ["mariadb", "mariadb"];
const VOTED = "vote 0, vote 1";
const CLOSED = "close 0, close 1";
const CARRIED = `${VOTED}; record; commit 0, commit 1`;
const groupsOf = (sends) => sends.split("; ").map((group) => group.split(", "));

for (const [name, answers, result, sends] of [
  ["a silent record", { record: "silent" }, "committed", `${VOTED}; record; ${CLOSED}; hand over`],
  ["a silent commit", { "commit 1": "silent", "hand over": "silent" }, "committed", `${CARRIED}; close 1; hand over`],
  [
    "a refusal after the record",
    { "commit 0": "error", "commit 1": "error", "hand over": "forbidden" },
    "unknown",
    `${CARRIED}; ${CLOSED}; hand over; abort`,
  ],
  ["two refusals", { record: "forbidden", "hand over": "forbidden" }, "refused", `${VOTED}; record; ${CLOSED}; hand over; abort`],
]) {
  test(`carried votes: ${name}`, async (test) => (await Script.start(test, BOTH, answers)).attempt(result, groupsOf(sends)));
}

for (const [at, result, sends] of [
  ["vote 1", "aborterror", `${VOTED}; ${CLOSED}; abort`],
  ["record", "aborterror", `${VOTED}; record; ${CLOSED}; abort`],
  ["commit 0", "committed", CARRIED],
]) {
  test(`carried votes: the caller gives up at ${at}`, async (test) => {
    const [script, controller] = [await Script.start(test, BOTH, {}), new AbortController()];
    script.onSend = (step) => step === at && controller.abort();
    await script.attempt(result, groupsOf(sends), { signal: controller.signal });
  });
}

test("offers are renewed, and no transaction waits for an offer", async (test) => {
  const script = await Script.start(test, ["mariadb"], {});
  const [carried, usual] = ["vote 0; record; commit 0", "prepare 0; close 0; request"];
  let [now, heard] = [Math.ceil(performance.now()), 0];
  test.mock.method(performance, "now", () => now);
  const { offers } = script.client.cluster;
  const hear = offers.hear.bind(offers);
  offers.hear = (name, said) => (hear(name, said), (heard = script.begins));
  const after = async (millis, answers, sends, begins) => {
    [now, script.answers] = [now + millis, answers];
    await script.attempt("committed", groupsOf(sends));
    await until(() => heard >= begins);
    assert.equal(script.begins, begins);
  };
  await after(0, { "offer 0": "lacks" }, usual, 1);
  await after(0, {}, usual, 1);
  await after(2000, {}, usual, 2);
  await after(0, {}, carried, 2);
  await after(9000, {}, carried, 2);
  await after(0, { "vote 0": "unproved" }, "vote 0; close 0; ask", 2);
  await after(2000, {}, usual, 3);
  await after(0, {}, carried, 3);
  await after(31_000, {}, carried, 4);
});
