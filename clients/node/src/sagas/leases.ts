// Renews the leases of all attempts of one worker.

import type { Cluster } from "../cluster/cluster";
import { shown } from "../errors";
import { Seldom } from "../waiting";

const PERIOD_MAX = 500;
// Most attempts end before they are this share of a period old, and need no renewal.
const YOUNG = 0.8;
const ATTEMPTS_MAX = 10_000;

export class Leases {
  private readonly held = new Map<string, { since: number; onLost(): void }>();
  private readonly period: number;
  private readonly timer: NodeJS.Timeout;
  private readonly warnings = new Seldom();

  constructor(
    private readonly cluster: Cluster,
    private readonly kind: string,
    private readonly lease: number,
  ) {
    this.period = Math.min(lease / 4, PERIOD_MAX);
    this.timer = setInterval(() => this.renewAll(), this.period).unref();
  }

  /** `onLost` is also called for an attempt that has just committed. */
  add(id: string, onLost: () => void): void {
    this.held.set(id, { since: performance.now(), onLost });
  }

  delete(id: string): void {
    this.held.delete(id);
  }

  close(): void {
    clearInterval(this.timer);
  }

  /** It does not wait for the answer to the last request, whose replica may be silent. */
  private renewAll(): void {
    const [oldest] = this.held.values();
    if (!oldest || performance.now() - oldest.since < YOUNG * this.period) return;
    const all = [...this.held.keys()];
    while (all.length) void this.renew(all.splice(0, ATTEMPTS_MAX));
  }

  private async renew(attempts: string[]): Promise<void> {
    try {
      const { lost } = await this.cluster.ask({
        call: "renew",
        method: "POST",
        path: `/v1/claims/${this.kind}/renew`,
        body: JSON.stringify({ attempts }),
        patience: this.period,
        signal: AbortSignal.timeout(this.lease),
      });
      for (const id of lost as string[]) {
        this.held.get(id)?.onLost();
        this.delete(id);
      }
    } catch (error) {
      if (this.warnings.isDue())
        this.cluster.warn(`the worker for ${this.kind} cannot renew its leases: ${shown(error)}`);
    }
  }
}
