// Sends a request to one replica after another until the answer is final. That is safe: all requests are idempotent.

import { type Answer, Refused, Unavailable, Unknown } from "../errors";
import { parsed } from "../values";
import { Backoff } from "../waiting";
import type { Cluster } from "./cluster";
import type { Reply, Request, Silence } from "./transport";

/** How a transaction has ended. `expired` means that the cluster has forgotten the outcome. */
export type Outcome = "aborted" | "committed" | "expired";

/** Where a client writes its warnings. `console` and the loggers of pino and winston fit. */
export interface Logger {
  /** Writes one warning. */
  warn(message: string): unknown;
}

/** The code for a participant that is down. */
export const DOWN = "TV0057";
// By call, a field that tells the answer of a replica from that of a gateway. Each error has `retry`.
const SIGNS = {
  begin: "participants",
  commit: "results",
  abort: "outcome",
  claim: "leader",
  describe: "state",
  change: "state",
};
// The statuses with which the answer to a commit states the outcome.
const DECIDED = [200, 202, 409];
// With these statuses below 500, a gateway says that it has given up waiting or is busy.
const GATEWAY_FAILURES = [408, 429, 499];

/** One request, which may be sent several times. */
export interface Exchange extends Request {
  call: keyof typeof SIGNS;
  id?: string;
  patience?: number;
  /** Then it does not wait for a participant that is down. */
  isUrgent?: boolean;
  /** Whether it may have been applied. A refusal says nothing about the times before. */
  inDoubt?: boolean;
}

export interface Final {
  status: number;
  answer: Answer;
}

export async function send(cluster: Cluster, exchange: Exchange): Promise<Final> {
  const { replicas, transport } = cluster;
  const { call, id, signal } = exchange;
  const until = performance.now() + (exchange.patience ?? cluster.patience);
  const backoff = new Backoff();
  for (let tries = 1; ; tries++) {
    signal?.throwIfAborted();
    const replica = replicas.current;
    const reply = read(await transport.send(replica, exchange), exchange);
    let reason: string;
    if ("reason" in reply) {
      // A replica that has crashed may have forwarded the request before.
      exchange.inDoubt ||= reply.wasSent;
      reason = `${replica} has not answered (${reply.reason})`;
      // Also after an abort, or calls with a short timeout would ask a hung replica for ever.
      replicas.unanswered(replica, reply.wasSent && !signal?.aborted);
      signal?.throwIfAborted();
    } else {
      const { status, answer } = reply;
      exchange.inDoubt ||= mayBeApplied(answer);
      replicas.answered(replica, answer.leader);
      if (exchange.isUrgent && answer.code === DOWN) return reply;
      if (answer.retry !== "same-request") {
        if (call !== "commit" || !exchange.inDoubt || DECIDED.includes(status)) return reply;
        cluster.clock = undefined;
        throw new Unknown(explain(answer), id, answer);
      }
      reason = explain(answer);
      replicas.moveOn(replica);
    }
    if (performance.now() > until) throw givenUp(cluster, exchange, reason);
    // The first one tells that something is wrong. The others come several times a second.
    if (tries === 1) cluster.warn(`asking another replica: ${reason}`);
    if (tries % replicas.all.length === 0) await backoff.pause(signal);
  }
}

function read(reply: Reply, { call, id, inDoubt }: Exchange): Final | Silence {
  if ("reason" in reply) return reply;
  const { status, text } = reply;
  try {
    const answer = parsed(text) as Answer;
    if ((status < 300 ? SIGNS[call] : "retry") in answer) return { status, answer };
  } catch {
    // It is no JSON object.
  }
  const reason = `status ${status} without a document of Triumvir`;
  // From a gateway, which may have forwarded the request.
  if (status < 300 || status >= 500 || GATEWAY_FAILURES.includes(status)) return { reason, wasSent: true };
  const message = `${reason}: is this the HTTP address of a replica?`;
  throw inDoubt && (call === "commit" || call === "change")
    ? new Unknown(message, id)
    : new Refused(message, { answer: {} });
}

function givenUp(cluster: Cluster, { call, id, inDoubt }: Exchange, reason: string): Error {
  const { replicas } = cluster;
  if (call === "claim") return new Unavailable(reason + replicas.advice());
  cluster.clock = undefined;
  const text = `none of the replicas ${replicas.all.join(", ")} could answer in time: ${reason}`;
  if (call === "change" && inDoubt)
    return new Unknown(`the saga may be started or changed, so retry the call: ${text}`);
  if (call === "abort" || (call === "commit" && inDoubt)) return new Unknown(text, id);
  return new Unavailable(text + replicas.advice());
}

export function mayBeApplied(answer: Answer): boolean {
  return answer.applied === "applied" || answer.applied === "unknown";
}

/** The message of an error: what has happened, and what to do. */
export function explain({ title, detail, code, next }: Answer): string {
  return `${[title, detail].filter(Boolean).join(": ")} (${code}). Next: ${next}`;
}
