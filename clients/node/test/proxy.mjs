// A TCP proxy in front of this run's database server, which can hold back a COMMIT or its answer.

import { once } from "node:events";
import { connect, createServer } from "node:net";
import { gate, ignore } from "./helpers.mjs";

const { MYSQL_TCP_PORT, PGHOST, PGPORT } = process.env;
// The guard and the isolation levels have this word, too.
const COMMIT = /COMMIT(?!TED| inside)/;

/** A query in the protocol of MariaDB. */
function packet(sql) {
  const bytes = Buffer.from(`\0\0\0\0\x03${sql}`);
  bytes.writeUIntLE(bytes.length - 4, 0, 3);
  return bytes;
}

/** One connection of a client, and the one to the server that belongs to it. */
class Link {
  /** While it is held: what each side has sent. */
  requests;
  answers;
  #answered = gate();

  constructor(client, onRequest) {
    const server = connect(Number(MYSQL_TCP_PORT ?? PGPORT), MYSQL_TCP_PORT ? "127.0.0.1" : PGHOST);
    Object.assign(this, { client, server });
    for (const socket of [client, server]) socket.setNoDelay().on("error", ignore);
    client.on("data", (data) => {
      onRequest(this, data);
      if (this.requests) this.requests.push(data);
      else server.write(data);
    });
    server.on("data", (data) => {
      if (!this.answers) return void client.write(data);
      this.answers.push(data);
      this.#answered.open();
    });
    client.on("close", () => this.answers || server.end());
    server.on("close", () => client.end());
  }

  /** Lets the server have the COMMIT, and resolves when it has answered. The client does not hear that. */
  deliver() {
    for (const data of this.requests.splice(0)) this.server.write(data);
    this.requests = undefined;
    return this.#answered;
  }

  /** Splits the compound statement of MariaDB, and lets the server run only its first part for now. */
  async deliverUpTo(separator) {
    const text = Buffer.concat(this.requests).subarray(5).toString();
    const at = text.indexOf(separator);
    this.requests = [packet(`BEGIN NOT ATOMIC ${text.slice(at + 1)}`)];
    this.server.write(packet(`${text.slice(0, at)}; END`));
    await this.#answered;
    this.#answered = gate();
  }

  /** Lets the client have the answer. */
  resume() {
    for (const data of this.answers.splice(0)) this.client.write(data);
    this.answers = undefined;
    if (this.client.destroyed) this.server.end();
  }

  cut() {
    this.client.destroy();
    this.server.destroy();
  }
}

export class Proxy {
  #links = new Set();
  #trap;
  #pattern;
  #isDown = false;
  #server = createServer((client) => {
    if (this.#isDown) client.destroy();
    else this.#links.add(new Link(client, (link, data) => this.#look(link, data)));
  });

  static async start() {
    const proxy = new Proxy();
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get port() {
    return this.#server.address().port;
  }

  /** Holds the connection that sends the next COMMIT, or the next match of `pattern`, and resolves with it. */
  hold(pattern = COMMIT) {
    this.#pattern = pattern;
    return (this.#trap = gate());
  }

  cutHeld() {
    for (const link of this.#links) if (link.answers) link.cut();
  }

  /** From now on, the database cannot be reached. */
  down() {
    this.#isDown = true;
    for (const link of this.#links) link.cut();
  }

  stop() {
    this.down();
    this.#server.close();
  }

  #look(link, data) {
    if (!this.#trap || !this.#pattern.test(data.toString("latin1"))) return;
    Object.assign(link, { requests: [], answers: [] });
    this.#trap.open(link);
    this.#trap = undefined;
  }
}
