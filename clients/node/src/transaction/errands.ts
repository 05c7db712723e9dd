import { Unavailable, Unknown } from "../common/errors.js";
import type { State } from "./state.js";

/** Sends the starts and the signals that depend on the commit. Returns whether a saga now waits for the outcome. */
export async function sendErrands({ cluster, id, starts, signals }: State, signal?: AbortSignal): Promise<boolean> {
  const unanswered = (what: string) => (error: unknown) => {
    throw error instanceof Unknown ? new Unavailable(`nothing is committed: ${what} had no answer`) : error;
  };
  let isAwaited = signals.length > 0;
  for (const { name, input } of starts) {
    const saga = await cluster.start(name, input, id, signal).catch(unanswered(`the start of ${name}`));
    isAwaited ||= saga.transaction === id;
  }
  for (const one of signals) {
    await cluster.signal(one, id, signal).catch(unanswered(`a signal for ${one.saga}`));
  }
  return isAwaited;
}
