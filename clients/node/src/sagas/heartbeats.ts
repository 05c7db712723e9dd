// The heartbeats of one attempt at a call.

import { DENIED } from "../cluster/protocol.js";
import { incurable, written } from "../cluster/saga-data.js";
import { outside } from "../common/context.js";
import { type Answer, Refused, shown, TriumvirError } from "../common/errors.js";
import { document } from "../common/values.js";
import { ignore, Seldom } from "../common/waiting.js";
import type { Job } from "./job.js";

const PERIOD_MAX = 1000;
// The function waits for so many milliseconds at most.
const ANSWER_WAIT = 5000;
// The same for an abort, which waits for the last heartbeat.
const FLUSH_WAIT = 2000;

export class Heartbeats {
  /** Whether one has found that its saga is to be undone. */
  isRecalled = false;
  /** Whether one has told the call that its worker is stopping. */
  isHandedBack = false;
  /** The JSON of the latest progress that the call has given. */
  progress?: string;
  /** When the next one may be sent, by `performance.now()`. */
  private due = -Infinity;
  /** The JSON of the latest progress, until the cluster has answered a heartbeat with it. */
  private unsent?: string;
  /** How many were sent. The cluster ignores a progress that a higher number has overtaken. */
  private count = 0;
  private readonly warnings = new Seldom();

  constructor(private readonly job: Job) {}

  /** A callback that does not await this must not end the process. The attempt's signal tells it to stop. */
  beat(progress: unknown): Promise<void> {
    const { state, slot } = this.job;
    const beaten = this.check(progress).then(() => {
      if (slot.isStopping() && state.phase === "open") {
        this.isHandedBack = true;
        state.askToStop(new TriumvirError("the worker is stopping, and another one goes on with the call"));
      }
      state.signal.throwIfAborted();
    });
    beaten.catch(ignore);
    return beaten;
  }

  /** Sends the progress of a heartbeat that was dropped. Its answer does not change how the attempt ends. */
  async flush(): Promise<void> {
    const { unsent } = this;
    if (unsent !== undefined) await outside(() => this.send(unsent, FLUSH_WAIT)).catch(ignore);
  }

  private async check(progress: unknown): Promise<void> {
    const { state, attempt } = this.job;
    if (state.phase !== "open") return;
    const text = state.require("`heartbeat`", () => {
      if (!state.step?.isCall) throw new TypeError("only a call sends heartbeats: a transaction would keep its locks");
      return progress === undefined ? this.unsent : incurable(() => written("the progress", progress));
    });
    this.unsent = text;
    if (text) this.progress = text;
    const now = performance.now();
    if (now < this.due || state.signal.aborted) return;
    // Only one is on its way at a time.
    this.due = Infinity;
    const answer = await outside(() => this.send(text, ANSWER_WAIT)).finally(() => {
      this.due = now + Math.min(PERIOD_MAX, attempt.timeout_millis / 4);
    });
    if (answer && this.unsent === text) this.unsent = undefined;
    if (answer && state.phase === "open") this.take(answer);
  }

  private async send(progress: string | undefined, wait: number): Promise<Answer | undefined> {
    const { cluster, id } = this.job.state;
    const { saga } = this.job.attempt;
    try {
      return await cluster.ask({
        call: "heartbeat",
        method: "POST",
        path: `/v1/claims/${saga.split("/")[0]}/heartbeat`,
        body: document({ attempt: `"${id}"`, number: String(++this.count), ...(progress && { progress }) }),
        patience: PERIOD_MAX,
        signal: AbortSignal.timeout(wait),
      });
    } catch (error) {
      // Refused credentials are like an outage: new ones may come in time.
      if (error instanceof Refused && error.code && error.code !== DENIED) throw error;
      if (this.warnings.isDue()) cluster.warn(`${saga}: a heartbeat has not reached the cluster: ${shown(error)}`);
    }
  }

  private take({ lost, cancelled, timeout_millis }: Answer): void {
    if (lost) return this.job.lose();
    if (timeout_millis) this.job.extend(Number(timeout_millis));
    if (typeof cancelled !== "string") return;
    // It only asks the function to stop, because its compensation must not run beside it.
    this.isRecalled = true;
    this.job.state.askToStop(new TriumvirError(`${this.job.attempt.saga} is to be undone: ${cancelled}`));
  }
}
