// The heartbeats of one attempt at a call.

import { outside } from "../context";
import { type Answer, Refused, shown, TriumvirError } from "../errors";
import type { State } from "../state";
import { document } from "../values";
import { ignore, Seldom } from "../waiting";
import type { Claim } from "./claims";
import { checkLevel, written } from "./data";

const PERIOD_MAX = 1000;
// The function waits for so many milliseconds at most.
const ANSWER_WAIT = 5000;

/** The worker's own deadline for an attempt. */
export interface Deadline {
  extend(millis: number): void;
  /** The cluster has taken the attempt back. */
  lose(): void;
}

export class Heartbeats {
  /** When the next one may be sent, by `performance.now()`. */
  private due = -Infinity;
  private readonly warnings = new Seldom();

  constructor(
    private readonly state: State,
    private readonly claim: Claim,
    private readonly deadline: Deadline,
  ) {}

  /** A callback that does not await this must not end the process. The attempt's signal tells it to stop. */
  beat(progress: unknown): Promise<void> {
    const beaten = this.check(progress).then(() => this.state.signal.throwIfAborted());
    beaten.catch(ignore);
    return beaten;
  }

  private async check(progress: unknown): Promise<void> {
    const { state, claim } = this;
    if (state.phase !== "open" || state.signal.aborted) return;
    const fields = state.require("`heartbeat`", (): Record<string, string> => {
      if (!state.step?.isCall) throw new TypeError("only a call sends heartbeats: a transaction would keep its locks");
      checkLevel("`heartbeat`", claim);
      return progress === undefined ? {} : { progress: written("the progress", progress) };
    });
    const now = performance.now();
    if (now < this.due) return;
    // Only one is on its way, so that an older progress does not overtake a newer one.
    this.due = Infinity;
    const answer = await outside(() => this.send(fields)).finally(() => {
      this.due = now + Math.min(PERIOD_MAX, claim.timeout_millis / 4);
    });
    if (answer && state.phase === "open") this.take(answer);
  }

  private async send(fields: Record<string, string>): Promise<Answer | undefined> {
    const { cluster, id } = this.state;
    const { saga } = this.claim;
    try {
      return await cluster.ask({
        call: "heartbeat",
        method: "POST",
        path: `/v1/claims/${saga.split("/")[0]}/heartbeat`,
        body: document({ attempt: `"${id}"`, ...fields }),
        patience: PERIOD_MAX,
        signal: AbortSignal.timeout(ANSWER_WAIT),
      });
    } catch (error) {
      if (error instanceof Refused && error.answer?.code) throw error;
      if (this.warnings.isDue()) cluster.warn(`${saga}: a heartbeat has not reached the cluster: ${shown(error)}`);
    }
  }

  private take({ lost, cancelled, timeout_millis }: Answer): void {
    if (lost) return this.deadline.lose();
    if (timeout_millis) this.deadline.extend(Number(timeout_millis));
    if (typeof cancelled !== "string") return;
    this.state.recall(new TriumvirError(`${this.claim.saga} is to be undone: ${cancelled}`));
  }
}
