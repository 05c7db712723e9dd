// Checks signals, and sends them at once or with a transaction.

import { randomUUID } from "node:crypto";
import type { Fate } from "../branches/fate.js";
import { around } from "../branches/scopes.js";
import type { Signal } from "../cluster/protocol.js";
import { word, written } from "../cluster/saga-data.js";
import { Malformed, Refused, shown, Unavailable, Unknown } from "../common/errors.js";
import { isText } from "../common/values.js";
import { type Abortable, ignore } from "../common/waiting.js";
import type { Runner } from "../transaction/runner.js";
import type { State } from "../transaction/state.js";
import type { Transaction } from "../transaction/transaction.js";

const ID_MAX = 200;
// With these codes, the cluster says that a saga does not take a signal.
const NOT_TAKEN = /^TV006[345]$/;
const SIGNAL = "a signal";

/** What a program should do in place of a request that would be sent past its transaction. */
const ADVICE = {
  signal({ isForeign, step }: Fate): string {
    if (isForeign || step?.database) return "give the handle to `outbox`, and use its `signal`";
    return `pass the ${step ? "step" : "transaction"} as the option \`transaction\``;
  },
  cancel({ isForeign, step }: Fate): string {
    if (isForeign) return "leave it to the service that commits";
    return step ? "move it into a `call` step" : "call `cancel` in a function for `onCommit`";
  },
};

/** The options of a signal. */
export interface SignalOptions extends Abortable {
  /** The saga ignores a signal whose id it has had among its last 256. It has 1 to 200 bytes. Default: a random one. */
  id?: string;
  /** The signal arrives if and only if this transaction or step commits. Without this option, it is sent at once. */
  transaction?: Transaction;
}

/** The options of `signalOrStart`. */
export interface SignalOrStartOptions<Input = unknown> extends SignalOptions {
  /** The input of the saga, if it has to be started. */
  input?: Input;
}

export function checkedSignalId(id: unknown): string {
  if (isText(id) && id && Buffer.byteLength(id) <= ID_MAX) return id;
  throw new Malformed(`a signal's id is text of 1 to ${ID_MAX} bytes: ${shown(id)}`);
}

export const drawnId = (id: unknown): string => (id === undefined ? randomUUID() : checkedSignalId(id));

/** The fields that a request and a row of the outbox share. */
export function signalFields(name: string, value: unknown, id?: string, start?: { input?: unknown }): Signal["fields"] {
  return {
    name: `"${word("a signal's name", name)}"`,
    value: written("the signal", value),
    ...(id !== undefined && { id: JSON.stringify(checkedSignalId(id)) }),
    ...(start && { start: `{"input":${written("the input", start.input)}}` }),
  };
}

/**
 * Fails the caller's transaction, because no rollback would take the request back.
 * Returns the rejection for the caller, or nothing if the request may be sent.
 */
export function refusedAtOnce(what: "signal" | "cancel"): Promise<never> | undefined {
  const state = around();
  if (!state) return undefined;
  const mistake =
    `a ${what} would be sent at once, even if the transaction around it rolls back: ${ADVICE[what](state)}. ` +
    "To send it at once on purpose, use `independent`";
  return state.reported(Promise.reject(state.refuse(mistake)));
}

/** Adds a signal to a transaction, which sends it before its commit request. A step may send it at once. */
export function signalIn(
  runner: Runner,
  transaction: Transaction,
  checked: () => Signal,
  abort?: AbortSignal,
): Promise<void> {
  return runner.withOuter(transaction, async (outer) => {
    const state = outer as State;
    const signal = state.require(SIGNAL, () => {
      state.checkOwn("signal");
      state.checkNotLocal("send a signal");
      return checked();
    });
    if (defers(state, signal)) state.signals.push(signal);
    else await sendFromStep(state, signal, abort);
    state.additions++;
  });
}

/** A signal must not overtake what already waits for the commit. */
function defers({ step, starts, signals }: State, { saga, fields }: Signal): boolean {
  if (!step || "start" in fields) return true;
  return starts.some(({ name }) => name === saga) || signals.some((one) => one.saga === saga);
}

/** After a failure, the step can commit only if the signal is known not to arrive. */
async function sendFromStep(state: State, signal: Signal, abort = state.signal): Promise<void> {
  const { cluster, id } = state;
  state.running.push(SIGNAL);
  const sent = Promise.resolve(state.sending).then(() => cluster.signal(signal, id, abort));
  state.sending = sent.catch(ignore);
  try {
    await sent;
  } catch (error) {
    if (error instanceof Refused && NOT_TAKEN.test(error.code ?? "")) throw error;
    state.failed(SIGNAL, error);
    if (!(error instanceof Unknown)) throw error;
    throw new Unavailable(`nothing is committed: a signal for ${signal.saga} had no answer`);
  } finally {
    state.leave(SIGNAL);
  }
}
