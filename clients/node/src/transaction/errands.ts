import type { Fate } from "../branches/fate";
import type { Signal } from "../cluster/protocol";
import { Unavailable, Unknown } from "../common/errors";

/** The starts and the signals that depend on a transaction's commit. */
export class Errands {
  /** The sagas that it starts. They are sent before the commit request. */
  readonly starts: { name: string; input: string }[] = [];
  /** The signals that arrive with it. They are sent after the starts. */
  readonly signals: Signal[] = [];
  /** Settles when the signals that a step has sent at their calls are answered. */
  sending?: Promise<unknown>;

  /** Returns whether a saga now waits for the outcome of the transaction. */
  async send({ cluster, id }: Fate, signal?: AbortSignal): Promise<boolean> {
    const unanswered = (what: string) => (error: unknown) => {
      throw error instanceof Unknown ? new Unavailable(`nothing is committed: ${what} had no answer`) : error;
    };
    let isAwaited = this.signals.length > 0;
    for (const { name, input } of this.starts) {
      const saga = await cluster.start(name, input, id, signal).catch(unanswered(`the start of ${name}`));
      isAwaited ||= saga.transaction === id;
    }
    for (const one of this.signals) {
      await cluster.signal(one, id, signal).catch(unanswered(`a signal for ${one.saga}`));
    }
    return isAwaited;
  }
}
