"use strict";
// Commits work in several databases, all of it or none, through Triumvir.
//
// Copy this file into your service. It needs no package.

const fs = require("node:fs");
const http = require("node:http");
const https = require("node:https");

// The HTTP addresses of all replicas. By default, those of `triumvir dev`.
const REPLICAS = (
  process.env.REPLICAS ?? "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503"
).split(",");
// The folder with the certificate of this application, if the cluster is encrypted.
const CREDENTIALS = process.env.CREDENTIALS;
// The first pause before a repetition, and the longest one.
const PAUSE = 50;
const PAUSE_MAX = 1000;
// A replica answers within 10 seconds.
const ANSWER_TIMEOUT = 15_000;
// Errors of PostgreSQL (SQLSTATE) and of connections after which the same work may succeed, such as
// a deadlock, a lock timeout or a restart of the server.
const MAY_PASS = /^(08|40|53|55P03|57P0|ECONN)/;
// The errors of pg without a code, after a connection was lost.
const LOST = /^Connection terminated|connection error and is not queryable/;

/** Triumvir does not confirm the commit, and the same request would not help. */
class Refused extends Error {}

/** The transaction is aborted. The same work may succeed in a new one. */
class Conflict extends Refused {}

/**
 * The transaction may be committed: no answer came in time, or it leaves this open. Before you do
 * the same work again, ask `Triumvir.abort` about the last id that your work was given.
 */
class Unknown extends Error {}

/**
 * Checks the server's answer to a statement of `transaction.prepare`. Without a transaction, or if
 * a statement has failed before, the server prepares nothing. It reports no error then, but answers
 * ROLLBACK.
 */
function checkPrepared(result) {
  if (result.command !== "PREPARE") {
    throw new Error(`nothing is prepared: the server has answered ${result.command}`);
  }
}

class Triumvir {
  /** A call that fails is repeated for `patience` milliseconds. */
  constructor({ replicas = REPLICAS, credentials = CREDENTIALS, patience = 60_000 } = {}) {
    this.replicas = [...replicas];
    const read = (file) => fs.readFileSync(`${credentials}/${file}`);
    this.tls = credentials && {
      ca: read("ca.crt"),
      cert: read("tls.crt"),
      key: read("tls.key"),
    };
    this.patience = patience;
  }

  /**
   * Does the work and commits it at all participants, or at none. `work` gets the transaction: its
   * `id`, and by participant the SQL that follows BEGIN (`first`) and that which replaces COMMIT
   * (`last`). Between them, PostgreSQL refuses a stray COMMIT; `prepare` has no such guard.
   * If a failure may pass, `work` is called again with a new transaction. `others` are the
   * parts of participants that do their work themselves, for example
   * `{ at: "events", publish: [{ to: "orders.created", data: 42 }] }`.
   */
  async transact(participants, work, others = []) {
    const giveUp = Date.now() + this.patience;
    let firstAttempt;
    for (let wait = PAUSE; ; wait = Math.min(2 * wait, PAUSE_MAX)) {
      const transaction = await this.begin(participants);
      firstAttempt ??= transaction.id;
      try {
        await work(transaction);
        return await this.commit(transaction.id, participants, firstAttempt, others);
      } catch (error) {
        // This attempt is over. Tell the participants to undo their part. If no replica
        // answers, they do it after 30 seconds.
        if (!(error instanceof Conflict || error instanceof Unknown)) {
          await this.abort(transaction.id, participants).catch(() => {});
        }
        const mayPass = error instanceof Conflict || MAY_PASS.test(error.code) || LOST.test(error.message);
        if (!mayPass || Date.now() > giveUp) throw error;
        console.warn(`doing the work again: ${error.message || error.code}`);
      }
      await pause(wait);
    }
  }

  /** Draws the id of a new transaction. */
  async begin(participants) {
    const [status, answer] = await this.#post("", { participants });
    if (status !== 200) throw new Refused(JSON.stringify(answer));
    const prepare = answer.participants.map((one) => [one.name, one.prepare]);
    const scripts = (key) =>
      Object.fromEntries(answer.participants.map((one) => [one.name, one[key]?.join("; ")]));
    const [first, last] = [scripts("first"), scripts("last")];
    return { id: answer.id, prepare: Object.fromEntries(prepare), first, last };
  }

  /**
   * Commits the prepared work at the participants, and the parts of the others. `firstAttempt` is
   * the id under which the same work was first tried.
   */
  async commit(id, participants, firstAttempt, others = []) {
    const parts = participants.map((name) => ({ at: name, prepared: true }));
    const body = { parts: [...parts, ...others], first_attempt: firstAttempt };
    const [status, answer] = await this.#post(`/${id}/commit`, body);
    // 409 means that the transaction is aborted.
    if (![200, 202, 409].includes(status) && answer.applied !== "not-applied") {
      throw new Unknown(JSON.stringify(answer));
    }
    if (answer.retry === "new-transaction") throw new Conflict(JSON.stringify(answer));
    if (status !== 200 && status !== 202) throw new Refused(JSON.stringify(answer));
  }

  /**
   * Aborts a transaction unless it is committed. Returns "aborted" or "committed". Triumvir forgets
   * that after an hour, and then the result is "expired".
   */
  async abort(id, participants) {
    const [status, answer] = await this.#post(`/${id}/abort`, { participants });
    const ended = { 200: "aborted", 409: "committed", 410: "expired" }[status];
    if (!ended) throw new Refused(JSON.stringify(answer));
    return ended;
  }

  /**
   * Sends a request to one replica after another until the answer is final. That is safe: Triumvir
   * applies a request once, however often it is sent.
   */
  async #post(path, body) {
    let inDoubt = false;
    const giveUp = Date.now() + this.patience;
    for (let wait = PAUSE; ; wait = Math.min(2 * wait, PAUSE_MAX)) {
      let status, answer;
      try {
        [status, answer] = await post(this.replicas[0], path, body, this.tls);
      } catch (error) {
        // The address is none.
        if (error.code === "ERR_INVALID_URL") throw error;
        // A replica that has crashed may have forwarded the request before.
        answer = { retry: "same-request", detail: String(error) };
      }
      // A refusal says nothing about the requests before it.
      if (inDoubt && status !== 409) answer.applied = "unknown";
      if (answer.retry !== "same-request") return [status, answer];
      inDoubt = answer.applied !== "not-applied";
      if (Date.now() > giveUp) throw new Unknown(JSON.stringify(answer));
      console.warn(`asking another replica than ${this.replicas[0]}: ${answer.detail}`);
      this.replicas.push(this.replicas.shift());
      await pause(wait);
    }
  }
}

function post(replica, path, body, tls) {
  const url = `${tls ? "https" : "http"}://${replica}/v1/transactions${path}`;
  const headers = { "content-type": "application/json" };
  const options = { method: "POST", headers, timeout: ANSWER_TIMEOUT, ...tls };
  return new Promise((resolve, reject) => {
    const request = (tls ? https : http).request(url, options, (response) => {
      const chunks = [];
      response.on("data", (chunk) => chunks.push(chunk));
      response.on("error", reject);
      response.on("end", () => {
        try {
          resolve([response.statusCode, JSON.parse(Buffer.concat(chunks))]);
        } catch (error) {
          reject(error);
        }
      });
    });
    request.on("timeout", () => request.destroy(new Error("no answer in time")));
    request.on("error", reject);
    request.end(JSON.stringify(body));
  });
}

function pause(time) {
  return new Promise((resolve) => setTimeout(resolve, time));
}

module.exports = { Triumvir, Refused, Conflict, Unknown, checkPrepared };
