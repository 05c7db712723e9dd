// A thread that renews leases and reports runs while a step blocks the event loop. All workers of the process share it.

import { once } from "node:events";
import { MessageChannel, type MessagePort, Worker } from "node:worker_threads";
import type { Cluster } from "../cluster/cluster.js";
import type { Access } from "../cluster/credentials.js";
import { outside } from "../common/context.js";

// The thread renews a lease that the worker has not renewed for this share of its time.
const OVERDUE = 0.55;
/** The count of a run has this value once its report is fixed. */
export const REPORTED = -1;
// This is text, because a bundler would leave a file behind, and would rewrite a function. The thread asks all replicas,
// and ignores their answers: the worker's next renewal finds out what is lost.
const PROGRAM = `
const { parentPort, receiveMessageOnPort } = require("node:worker_threads");
const [http, https] = [require("node:http"), require("node:https")];

function post({ replicas, files, token }, path, body, lease) {
  const [ca, cert, key] = (files ?? []).map((file) => Buffer.from(file));
  const headers = { "content-type": "application/json", ...(token && { authorization: "Bearer " + token }) };
  const options = { method: "POST", agent: false, headers, ca, cert, key, ...(token && { rejectUnauthorized: true }) };
  for (const replica of replicas) {
    const url = (files ? "https://" : "http://") + replica + path;
    const request = (files ? https : http).request(url, { ...options, signal: AbortSignal.timeout(lease) });
    request.on("response", (response) => response.resume()).on("error", () => {});
    request.end(body);
  }
}

parentPort.on("message", ({ port, path, lease }) => {
  const [due, reports] = [new Map(), new Map()];
  let target;
  const timer = setInterval(() => {
    for (let next; (next = receiveMessageOnPort(port)); ) {
      const { ids = [], at, report, isLast } = next.message;
      if (isLast) return clearInterval(timer), port.close();
      target = next.message.target ?? target;
      for (const id of ids) at === undefined ? (due.delete(id), reports.delete(id)) : due.set(id, at);
      if (report) reports.set(report.id, report);
    }
    const now = Number(process.hrtime.bigint()) / 1e6;
    for (const { id, path, body, due, count, expected } of reports.values()) {
      if (due > now) continue;
      reports.delete(id);
      if (Atomics.compareExchange(count, 0, expected, ${REPORTED}) === expected) post(target, path, body, lease);
    }
    if (![...due.values()].some((at) => at <= now)) return;
    const all = [...due.keys()];
    for (const id of all) due.set(id, now + lease / 4);
    while (all.length) post(target, path, JSON.stringify({ attempts: all.splice(0, 10000) }), lease);
  }, Math.min(lease / 16, 1000));
});
parentPort.postMessage("ready");
`;

/** The early report of a run. The thread sends it only if it can change `count` from `expected` to `REPORTED`. */
export interface Report {
  id: string;
  path: string;
  body: string;
  /** When it is to be sent, by `sharedNow()`. */
  due: number;
  count: Int32Array;
  expected: number;
}

let thread: Promise<Worker> | undefined;

/** Milliseconds, by a clock that all threads share. */
export const sharedNow = (): number => Number(process.hrtime.bigint()) / 1e6;

async function start(): Promise<Worker> {
  // It must not load what the application preloads.
  const worker = new Worker(PROGRAM, { eval: true, execArgv: [], env: { ...process.env, NODE_OPTIONS: "" } });
  worker.setMaxListeners(0).on("error", () => (thread = undefined));
  await once(worker, "message");
  worker.unref();
  return worker;
}

/** What one worker tells the thread. */
export class Keeper {
  #access?: Access;

  private constructor(
    private readonly cluster: Cluster,
    private readonly lease: number,
    private readonly port: MessagePort,
    readonly close: () => void,
  ) {}

  /** `onEnd` is called if the thread fails later. */
  static async open(cluster: Cluster, path: string, lease: number, onEnd: (error: Error) => void): Promise<Keeper> {
    const worker = await (thread ??= outside(start));
    const { port1, port2 } = new MessageChannel();
    worker.on("error", onEnd).postMessage({ port: port2, path, lease }, [port2]);
    return new Keeper(cluster, lease, port1, () => {
      worker.off("error", onEnd);
      port1.postMessage({ isLast: true });
    });
  }

  /** The leases of these attempts run from `since` on. */
  keep(ids: string[], since: number): void {
    const { transport, replicas } = this.cluster;
    const access = transport.access();
    const target = access === this.#access ? undefined : { replicas: replicas.all, files: access.files, token: access.token };
    this.#access = access;
    this.port.postMessage({ ids, at: since + OVERDUE * this.lease, target });
  }

  /** It replaces the earlier report of the same attempt. */
  watch(report: Report): void {
    this.port.postMessage({ report });
  }

  drop(id: string): void {
    this.port.postMessage({ ids: [id] });
  }
}
