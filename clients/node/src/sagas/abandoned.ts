// The functions that still run although their attempts have ended. They hold no slot, but memory and sockets.

import type { Cluster } from "../cluster/cluster.js";
import { ignore } from "../common/waiting.js";

const FOR_EACH_SLOT = 8;
const FOR_EACH_KEY = 3;

export class Abandoned {
  /** By the key of their step. */
  private readonly counts = new Map<string, number>();
  private total = 0;
  private readonly most: number;

  constructor(
    private readonly cluster: Cluster,
    private readonly kind: string,
    concurrency: number,
  ) {
    this.most = FOR_EACH_SLOT * concurrency;
  }

  get isFull(): boolean {
    return this.total >= this.most;
  }

  /** The retries of one saga must not use up the worker. */
  checkRoom(key: string): void {
    if ((this.counts.get(key) ?? 0) < FOR_EACH_KEY) return;
    throw new Error(`${FOR_EACH_KEY} earlier runs of this step still hang in this worker, so it begins no other`);
  }

  add(key: string, what: string, running: Promise<unknown>): void {
    this.change(key, 1);
    running.catch(ignore).then(() => this.change(key, -1));
    this.cluster.warn(`${what} still runs after its attempt has ended: pass its \`signal\` to whatever it waits for`);
    if (this.total !== this.most) return;
    this.cluster.error(`the worker for ${this.kind} takes no more steps until one of ${this.most} hanging runs ends`);
  }

  private change(key: string, by: number): void {
    const count = (this.counts.get(key) ?? 0) + by;
    if (count) this.counts.set(key, count);
    else this.counts.delete(key);
    this.total += by;
  }
}
