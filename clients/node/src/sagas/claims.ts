// How a worker asks for attempts.

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import type { Cluster } from "../cluster/cluster.js";
import type { Attempt, Next } from "../cluster/protocol.js";
import { CONTROL, millis } from "../cluster/saga-data.js";
import { type Answer, Malformed, shown } from "../common/errors.js";
import { Seldom } from "../common/waiting.js";
import type { Declaration } from "./plan.js";
import type { WorkOptions } from "./worker.js";

// A worker that stops awaits the answer to its claim: a lost attempt would hold its saga, and count as a failure.
const CLAIM_WAIT = 1000;
// After so many more milliseconds without an answer, the worker also asks another replica.
const OVERDUE = 1000;
const NAME_MAX = 128;
const [LEASE_MIN, LEASE_DEFAULT, LEASE_MAX] = [500, 2000, 300_000];

/** Two replicas that get the same text can answer with the same attempt, which must run only once. */
interface Ticket {
  text: string;
  taken: unknown[];
}

const newTicket = (): Ticket => ({ text: randomUUID(), taken: [] });

/** What the slots of one worker share. */
export class Claims {
  readonly lease: number;
  wasAccepted = false;
  /** The body of a claim, up to its `claim` text. */
  private head: string;
  private notice?: unknown;
  private readonly notices = new Seldom();

  constructor(
    readonly cluster: Cluster,
    private readonly kind: string,
    plan: Declaration,
    private readonly options: WorkOptions,
    private readonly writesMarkers: () => boolean,
  ) {
    const { worker = `${hostname().slice(0, 100)}:${process.pid}` } = options;
    if (typeof worker !== "string" || !worker || CONTROL.test(worker) || Buffer.byteLength(worker) > NAME_MAX) {
      throw new Malformed(`\`worker\` has 1 to ${NAME_MAX} bytes without control characters: ${shown(worker)}`);
    }
    this.lease = millis("`lease`", options.lease, LEASE_MAX) ?? LEASE_DEFAULT;
    if (this.lease < LEASE_MIN) throw new Malformed(`\`lease\` is at least ${LEASE_MIN} milliseconds: ${this.lease}`);
    this.head = JSON.stringify({ ...plan, worker, lease_millis: this.lease }).slice(0, -1);
  }

  /** Asks for leases that outlast every attempt, unless the application has chosen their time. */
  lengthenLease(): void {
    this.head = this.head.replace(/\d+$/, String(this.options.lease === undefined ? LEASE_MAX : this.lease));
  }

  next(text: string): string {
    return `${this.head}${this.ahead},"claim":"${text}","kind":"${this.kind}"}`;
  }

  /** It asks only one replica, because the worker must see when it is to stop. */
  async ask(text: string): Promise<Answer> {
    const body = `${this.head}${this.ahead},"claim":"${text}"}`;
    const path = `/v1/claims/${this.kind}?wait=${CLAIM_WAIT}ms`;
    const answer = await this.cluster.ask({ call: "claim", method: "POST", path, body, patience: 0, wait: Infinity });
    this.wasAccepted = true;
    this.note(answer.notice);
    return answer;
  }

  /** The field that asks for a run. */
  private get ahead(): string {
    return this.writesMarkers() ? ',"ahead":true' : "";
  }

  private note(notice: unknown): void {
    if (notice === this.notice || (notice && !this.notices.isDue())) return;
    this.notice = notice;
    if (notice) this.cluster.warn(`the worker for ${this.kind}: ${notice}`);
  }
}

/** The claims of one slot. */
export class Claimant {
  private readonly asking = new Set<Promise<unknown>>();
  private ticket = newTicket();

  constructor(
    private readonly claims: Claims,
    private readonly take: (attempt: Attempt) => void,
  ) {}

  /** Ends when the answer has come or is overdue. An overdue one still gives its attempt to `take`. */
  async claim(): Promise<void> {
    const { ticket } = this;
    const { replicas } = this.claims.cluster;
    const replica = replicas.current;
    const asked = this.claims
      .ask(ticket.text)
      .then((answer) => this.receive(ticket, answer))
      .finally(() => this.asking.delete(asked));
    this.asking.add(asked);
    const overdue = Promise.withResolvers<void>();
    const timer = setTimeout(() => replicas.avoid(replica) && overdue.resolve(), CLAIM_WAIT + OVERDUE);
    await Promise.race([asked, overdue.promise]).finally(() => clearTimeout(timer));
  }

  /** The claim that goes with a commit. If that brings no attempt, the next claim repeats its text, and finds a lost one. */
  next(): Next {
    const { ticket } = this;
    return { claim: this.claims.next(ticket.text), take: (answer) => this.receive(ticket, answer) };
  }

  async answered(): Promise<void> {
    await Promise.allSettled(this.asking);
  }

  private receive(ticket: Ticket, answer: Answer): void {
    if (this.ticket === ticket) this.ticket = newTicket();
    if (!answer.id || ticket.taken.includes(answer.id)) return;
    ticket.taken.push(answer.id);
    this.take(answer as unknown as Attempt);
  }
}
