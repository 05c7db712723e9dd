// Runs the transcripts that the workers of all packages share. The file explains itself.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { json } from "node:stream/consumers";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { Later, Refused } from "triumvir";
import { ignore, newClient, raise, serve, until, working } from "../helpers.mjs";

const shared = JSON.parse(readFileSync(new URL("../../../workers.json", import.meta.url)));
const newId = () => `00000000-0001-7${randomUUID().slice(15)}`;

/** It adds the values of new variables to `texts`. */
function matches(pattern, value, texts) {
  if (pattern === "$absent") return value === undefined;
  if (pattern && typeof pattern === "object") {
    if (Object(value) !== value || (Array.isArray(pattern) && pattern.length !== value.length)) return false;
    return Object.entries(pattern).every(([field, inner]) => matches(inner, value[field], texts));
  }
  if (!/^[*$]/.test(pattern)) return pattern === value;
  if (typeof value !== "string" || !value) return false;
  if (pattern[0] === "*") return value.endsWith(pattern.slice(1));
  if (!Object.values(texts).includes(value)) texts[pattern] ??= value;
  return texts[pattern] === value;
}

class Transcript {
  place = 0;
  texts = {};
  past = [];
  runs = [];
  faults = [];

  constructor(given) {
    const text = JSON.stringify({ ...given, answers: shared.answers });
    Object.assign(this, JSON.parse(text.replaceAll("$ID1", newId()).replaceAll("$ID2", newId())));
  }

  answer(kind, body) {
    for (let { place } = this; place < this.exchanges.length; place++) {
      const [{ request, has, answer, optional }, texts] = [this.exchanges[place], { ...this.texts }];
      if (request === kind && matches(has, body, texts)) {
        Object.assign(this, { texts, place: place + 1 }).past.push({ request: [kind, body], answer });
        return answer;
      }
      if (!optional) break;
    }
    const earlier = this.past.findLast(({ request }) => isDeepStrictEqual(request, [kind, body]));
    if (earlier) return earlier.answer;
    if (kind === "claim") return setTimeout(50, "no-work");
    if (kind === "renew") return "renewed";
    if (kind === "heartbeat" && !("progress" in body)) return "alive";
    this.faults.push(JSON.stringify([kind, body]));
    return "too-large";
  }

  handle = async (request, response) => {
    const [, , area, id, kind = "claim"] = request.url.split("/");
    const sent = await json(request).catch(ignore);
    if (!sent) return;
    const { status, body } = this.answers[await this.answer(kind, area === "claims" ? sent : { ...sent, id })];
    if (status) response.writeHead(status).end(JSON.stringify(body));
    else request.socket.end();
  };

  async run(name, { key, input, progress, heartbeat }) {
    this.runs.push(name);
    const actions = {
      return: (value) => value,
      "return-letters": (count) => "x".repeat(count),
      echo: () => ({ key, input, progress }),
      refuse: (why) => raise(new Refused(why)),
      raise,
      later: (after, progress) => raise(new Later(after, { progress })),
      heartbeat,
      "heartbeat-and-go-on": (progress) => heartbeat(progress).catch(ignore),
      "until-stopped": () => until(() => heartbeat().then(() => setTimeout(15))),
      sleep: setTimeout,
      await: (count) => until(() => this.place >= count),
    };
    let result;
    for (const [action, ...args] of this.functions[name]) result = await actions[action](...args);
    return result;
  }
}

describe("the shared transcripts", { concurrency: 4 }, () => {
  for (const given of shared.cases) {
    test(given.name, async (test) => {
      const script = new Transcript(given);
      const [charge, undo, ship] = ["charge", "refund", "ship"].map((name) => (call) => script.run(name, call));
      const order = newClient({ replicas: [await serve(test, script.handle)] }).saga("order");
      order.call("charge", charge, { undo }).call("ship", ship);
      const stop = working(test, order, { concurrency: 1, lease: undefined });
      await until(() => script.faults.length || script.place === script.exchanges.length);
      await stop();
      assert.deepEqual([script.faults, script.runs], [[], Object.keys(script.functions)]);
    });
  }
});
