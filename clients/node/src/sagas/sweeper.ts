// Deletes the expired markers of one worker's kind. Only an attempt says which those are, so an attempt sets it off.

import { shown } from "../common/errors.js";
import { briefly } from "../common/waiting.js";
import type { Markers } from "./markers.js";

const EVERY = 5 * 60_000;
const BATCH_TIMEOUT = 30_000;

export class Sweeper {
  /** By database, when the next sweep is due. */
  private readonly due = new Map<string, number>();
  private readonly running = new Set<Promise<void>>();
  private isStopped = false;

  /** It works in the background, unless the database is a single connection, which the next step needs. */
  offer(markers: Markers): Promise<void> | undefined {
    const { name } = markers.side;
    if (!markers.table || performance.now() < (this.due.get(name) ?? 0)) return undefined;
    this.due.set(name, Infinity);
    const swept: Promise<void> = this.sweep(markers).finally(() => {
      this.due.set(name, performance.now() + EVERY);
      this.running.delete(swept);
    });
    this.running.add(swept);
    return markers.side.source.lender?.isSingle ? swept : undefined;
  }

  /** The application may close its pools next. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await briefly(Promise.all(this.running));
  }

  private async sweep(markers: Markers): Promise<void> {
    const { cluster, name } = markers.side;
    try {
      while ((await markers.deleteExpired(AbortSignal.timeout(BATCH_TIMEOUT))) && !this.isStopped);
    } catch (error) {
      cluster.warn(`${name}: the expired markers of local steps cannot be deleted: ${shown(error)}`);
    }
  }
}
