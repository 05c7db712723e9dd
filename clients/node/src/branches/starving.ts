// Ends the wait for a connection. A pooler such as PgBouncer accepts one at once, and lets its first statement wait.

import { Conflict } from "../common/errors.js";
import type { Branch } from "./branch.js";

// Every so many milliseconds, a transaction that waits looks whether it must give up.
const LOOK_EVERY = 100;
/** It waits for so many at a further database. At the first one, it waits for as long as its patience if that is more. */
export const FURTHER_WAIT = 5000;

export class Starving {
  /** It counts the looks, so that a blocked event loop does not use up the time. */
  private waited = 0;

  constructor(private readonly branch: Branch) {}

  /** Rejects with a `Conflict` when the time is over, or sooner if `mustGiveWay` says so. */
  limit<T>(promise: Promise<T>, mustGiveWay?: (waited: number) => boolean): Promise<T> {
    const { state, participant } = this.branch.entry;
    return new Promise((resolve, reject) => {
      const timer = setInterval(() => {
        const isFurther = [...state.opened].some((name) => name !== participant);
        const most = Math.max(FURTHER_WAIT, isFurther ? 0 : (state.patience ?? state.cluster.patience));
        if ((this.waited += LOOK_EVERY) < most && !mustGiveWay?.(this.waited)) return;
        clearInterval(timer);
        state.hasStarved = true;
        state.waitedAt = participant;
        const beside = isFurther ? ", while this transaction holds another" : "";
        const conflict = new Conflict(`${participant}: its pool or pooler has no free connection${beside}`);
        // A ROLLBACK would wait behind the statement.
        if (this.branch.session) this.branch.gate.lose(conflict);
        reject(conflict);
      }, LOOK_EVERY).unref();
      promise.then(resolve, reject).finally(() => clearInterval(timer));
    });
  }
}
