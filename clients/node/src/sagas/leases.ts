// Renews the leases of all attempts of one worker.

import type { Cluster } from "../cluster/cluster.js";
import { shown } from "../common/errors.js";
import { Backoff, ignore, Seldom } from "../common/waiting.js";
import { Keeper, type Report, sharedNow } from "./keeper.js";

const PERIOD_MAX = 500;
// Most attempts end before they are this share of a period old, and need no renewal.
const YOUNG = 0.8;
const ATTEMPTS_MAX = 10_000;

export class Leases {
  private readonly held = new Map<string, { since: number; onLost(): void }>();
  private readonly period: number;
  private readonly timer: NodeJS.Timeout;
  private readonly warnings = new Seldom();
  private keeper?: Keeper;
  /** When the timer has last run, and when it has last been so late that a lease may have ended. */
  private awake = sharedNow();
  private stalled = -Infinity;

  constructor(
    private readonly cluster: Cluster,
    private readonly kind: string,
    private readonly lease: number,
  ) {
    this.period = Math.min(lease / 4, PERIOD_MAX);
    this.timer = setInterval(() => this.renewAll(), this.period).unref();
  }

  /** From now on, leases also last while the event loop is blocked. `onEnd` is called if that ends. */
  async keep(onEnd: (error: Error) => void): Promise<void> {
    this.keeper = await Keeper.open(this.cluster, this.path, this.lease, onEnd);
  }

  /** The answer to a claim can wait behind a blocked event loop, while nobody renews its lease. */
  get mayHaveLapsed(): boolean {
    return Boolean(this.keeper) && (this.isLate || sharedNow() - this.stalled < this.lease);
  }

  /** Waits until the cluster has said whether the attempt is lost. */
  async verify(id: string, expiry: AbortSignal): Promise<void> {
    const backoff = new Backoff();
    while (this.held.has(id) && !expiry.aborted && !(await this.renew([id]))) await backoff.pause(expiry).catch(ignore);
  }

  /** `onLost` is also called for an attempt that has just committed. */
  add(id: string, onLost: () => void): void {
    this.held.set(id, { since: performance.now(), onLost });
    this.keeper?.keep([id], this.awake);
  }

  /** Lets the thread send the report if the event loop is blocked when that is due. */
  watch(report: Report): void {
    if (this.held.has(report.id)) this.keeper?.watch(report);
  }

  delete(id: string): void {
    if (this.held.delete(id)) this.keeper?.drop(id);
  }

  close(): void {
    clearInterval(this.timer);
    this.keeper?.close();
  }

  private get path(): string {
    return `/v1/claims/${this.kind}/renew`;
  }

  private get isLate(): boolean {
    return sharedNow() - this.awake > this.lease / 2;
  }

  /** It does not wait for the answer to the last request, whose replica may be silent. */
  private renewAll(): void {
    if (this.isLate) this.stalled = sharedNow();
    this.awake = sharedNow();
    const [oldest] = this.held.values();
    if (!oldest || performance.now() - oldest.since < YOUNG * this.period) return;
    const all = [...this.held.keys()];
    while (all.length) void this.renew(all.splice(0, ATTEMPTS_MAX));
  }

  /** Returns whether the cluster has answered. */
  private async renew(attempts: string[]): Promise<boolean> {
    const since = sharedNow();
    try {
      const { lost } = await this.cluster.ask({
        call: "renew",
        method: "POST",
        path: this.path,
        body: JSON.stringify({ attempts }),
        patience: this.period,
        signal: AbortSignal.timeout(this.lease),
      });
      for (const id of lost as string[]) {
        this.held.get(id)?.onLost();
        this.delete(id);
      }
      const renewed = attempts.filter((id) => this.held.has(id));
      this.keeper?.keep(renewed, since);
      return true;
    } catch (error) {
      if (this.warnings.isDue())
        this.cluster.warn(`the worker for ${this.kind} cannot renew its leases: ${shown(error)}`);
      return false;
    }
  }
}
