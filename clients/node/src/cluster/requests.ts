// The open requests of one exchange, which has at most one at each replica.

import { ignore, onAbort } from "../common/waiting.js";
import type { Cluster } from "./cluster.js";
import type { Reply, Request } from "./transport.js";

// A timer that does not run out, but keeps the process alive.
const NEVER = 2 ** 31 - 1;

export class Requests {
  /** The replicas whose reply is not taken yet, the oldest first. */
  readonly open: string[] = [];
  private readonly replies: { replica: string; reply: Reply }[] = [];
  private last?: string;
  private wake = ignore;

  constructor(
    private readonly cluster: Cluster,
    private readonly request: Request,
  ) {}

  get isFull(): boolean {
    return this.cluster.replicas.all.every((replica) => this.open.includes(replica));
  }

  /** Sends the request to the next replica that has none. */
  add(): void {
    const { replicas, transport } = this.cluster;
    const replica = (this.last = replicas.after(this.last, this.open));
    this.open.push(replica);
    transport.send(replica, this.request).then((reply) => {
      // Also if the exchange has ended.
      if ("status" in reply) replicas.heard(replica);
      this.replies.push({ replica, reply });
      this.wake();
    });
  }

  /** Waits for the next reply, but not beyond the time `until`, or beyond the abort of the signal. */
  async next(until: number): Promise<{ replica: string; reply: Reply; overtaken: string[] } | undefined> {
    if (!this.replies.length) {
      let timer: NodeJS.Timeout | undefined;
      let forget = ignore;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        timer = setTimeout(resolve, Math.max(0, Math.min(until - performance.now(), NEVER)));
        // An open request ends at the abort by itself.
        if (!this.open.length) forget = onAbort(this.request.signal, resolve);
      });
      clearTimeout(timer);
      forget();
    }
    const first = this.replies.shift();
    if (!first) return undefined;
    const at = this.open.indexOf(first.replica);
    this.open.splice(at, 1);
    return { ...first, overtaken: this.open.slice(0, at) };
  }
}
