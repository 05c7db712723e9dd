// Sends a request to one replica after another until the answer is final, and also to the next one while a replica is
// silent. That is safe: requests are idempotent, unless they have `isAlone`.

import { type Answer, Refused, Unavailable, Unknown } from "../common/errors.js";
import { parsed } from "../common/values.js";
import { Backoff } from "../common/waiting.js";
import type { Cluster } from "./cluster.js";
import { DOWN } from "./protocol.js";
import { Requests } from "./requests.js";
import type { Reply, Request, Silence } from "./transport.js";

/** How a transaction has ended. `expired` means that the cluster has forgotten the outcome. */
export type Outcome = "aborted" | "committed" | "expired";

/** Where a client writes its warnings. `console` and the loggers of pino and winston fit. */
export interface Logger {
  /** Writes one warning. */
  warn(message: string): unknown;
}

// By call, a field that tells the answer of a replica from that of a gateway. Each error has `retry`.
const SIGNS = {
  begin: "participants",
  commit: "results",
  abort: "outcome",
  claim: "leader",
  renew: "lost",
  heartbeat: "lost",
  markers: "postgres",
  turn: "leader",
  clock: "now_millis",
  schedule: "schedules",
  find: "sagas",
  describe: "state",
  change: "state",
};
// The calls that come several times a second, and whose callers warn by themselves.
const FREQUENT = ["renew", "heartbeat"];
const ELECTION_MAX = 10_000;
// With these statuses below 500, a gateway says that it has given up waiting or is busy.
const GATEWAY_FAILURES = [408, 429, 499];

/** One request, which may be sent several times. */
export interface Exchange extends Request {
  call: keyof typeof SIGNS;
  id?: string;
  patience?: number;
  /** For how many milliseconds the replica may hold the request on purpose. */
  wait?: number;
  /** Then it does not wait for a participant that is down. */
  isUrgent?: boolean;
  /** Then the next replica is asked only after a failure, and not while one is slow. */
  isAlone?: boolean;
  /** Whether it may have been applied. A refusal says nothing about the times before. */
  inDoubt?: boolean;
}

/** Whether the request changes something, so that a lost answer leaves doubt. */
export const changes = ({ call, method }: Exchange): boolean =>
  ["commit", "abort", "change", "schedule"].includes(call) && method !== "GET";

export interface Final {
  status: number;
  answer: Answer;
}

export async function send(cluster: Cluster, exchange: Exchange): Promise<Final> {
  const { replicas } = cluster;
  const { call, id, signal } = exchange;
  const start = performance.now();
  const requests = new Requests(cluster, exchange);
  const backoffs = [new Backoff(50, 250), new Backoff(1000)];
  /** The addresses that have given nothing but a gateway's refusal since any other reply. */
  const wrong = new Set<string>();
  /** A refusal that does not state the outcome. An open request may still do that. */
  let refusal: Final | undefined;
  for (let [due, failures, warnings] = [start, 0, 0], isDue = true; !refusal || requests.open.length;) {
    signal?.throwIfAborted();
    if (isDue) {
      requests.add();
      due = exchange.isAlone ? Infinity : performance.now() + (exchange.wait ?? 0) + cluster.hedge;
    }
    const next = await requests.next(refusal || requests.isFull ? Infinity : due);
    isDue = !next;
    if (!next) continue;
    const { replica, overtaken } = next;
    const reply = read(next.reply, call);
    const isExpected = replicas.isGuess && "reason" in reply && reply.wasSent;
    let reason: string;
    if ("isWrong" in reply && reply.isWrong) wrong.add(replica);
    else wrong.clear();
    if ("reason" in reply) {
      // A replica that has crashed may have forwarded the request before.
      exchange.inDoubt ||= reply.wasSent;
      reason = `${replica} has not answered (${reply.reason})`;
      // Also after an abort, or calls with a short timeout would ask a hung replica for ever.
      replicas.unanswered(replica, reply.wasSent && !signal?.aborted);
      signal?.throwIfAborted();
      const hint = `${reply.reason}: is this the HTTP address of a replica?`;
      if (wrong.size && !changes(exchange)) throw new Refused(hint, { answer: {} });
      if (wrong.size === replicas.all.length) throw new Unknown(hint, id);
    } else {
      const { status, answer } = reply;
      exchange.inDoubt ||= mayBeApplied(answer);
      for (const silent of overtaken) replicas.avoid(silent);
      replicas.answered(replica, answer.leader);
      if (exchange.isUrgent && answer.code === DOWN) {
        exchange.inDoubt ||= requests.open.length > 0;
        return reply;
      }
      if (answer.retry !== "same-request") {
        // For a transaction, 409 states the outcome. For a saga, it only refuses this request.
        if (status < 300 || (status === 409 && id) || !changes(exchange)) return reply;
        refusal ??= reply;
      }
      reason = explain(answer);
      if (!refusal) replicas.moveOn(replica);
    }
    if (refusal) continue;
    const elapsed = performance.now() - start;
    if (elapsed > (exchange.patience ?? cluster.patience)) {
      exchange.inDoubt ||= requests.open.length > 0;
      throw givenUp(cluster, exchange, reason, "answer" in reply ? reply.answer : undefined);
    }
    // The first one tells that something is wrong. The others come several times a second.
    if (!isExpected && !FREQUENT.includes(call) && !warnings++) cluster.warn(`asking another replica: ${reason}`);
    // After a round, it pauses. During an election the pauses are short, because the application's rows are locked.
    isDue = ++failures % replicas.all.length !== 0;
    if (!isDue) due = performance.now() + backoffs[elapsed < ELECTION_MAX ? 0 : 1].millis();
  }
  if (call !== "commit" || !exchange.inDoubt) return refusal;
  cluster.clock = undefined;
  throw new Unknown(explain(refusal.answer), id, refusal.answer);
}

/** An answer that is no document of Triumvir comes from a gateway, which may have forwarded the request. */
function read(reply: Reply, call: Exchange["call"]): Final | (Silence & { isWrong?: boolean }) {
  if ("reason" in reply) return reply;
  const { status, text } = reply;
  try {
    const answer = parsed(text) as Answer;
    if ((status < 300 ? SIGNS[call] : "retry") in answer) return { status, answer };
  } catch {
    // It is no JSON object.
  }
  const isWrong = status >= 300 && status < 500 && !GATEWAY_FAILURES.includes(status);
  return { reason: `status ${status} without a document of Triumvir`, wasSent: true, isWrong };
}

function givenUp(cluster: Cluster, { call, method, id, inDoubt }: Exchange, reason: string, answer?: Answer): Error {
  const { replicas } = cluster;
  if (call === "claim" || FREQUENT.includes(call)) return new Unavailable(reason + replicas.advice(), [], answer);
  cluster.clock = undefined;
  const text = `none of the replicas ${replicas.all.join(", ")} could answer in time: ${reason}`;
  if (call === "change" && inDoubt)
    return new Unknown(`the saga may be started or changed, so retry the call: ${text}`);
  if (call === "schedule" && inDoubt && method !== "GET")
    return new Unknown(`the schedule may be changed, so retry the call: ${text}`);
  if (call === "abort" || (call === "commit" && inDoubt)) return new Unknown(text, id);
  return new Unavailable(text + replicas.advice(), [], answer);
}

export function mayBeApplied(answer: Answer): boolean {
  return answer.applied === "applied" || answer.applied === "unknown";
}

/** The message of an error: what has happened, and what to do. */
export function explain({ title, detail, code, next }: Answer): string {
  return `${[title, detail].filter(Boolean).join(": ")} (${code}). Next: ${next}`;
}
