// What the failure of an attempt means for its saga.

import { Conflict, Malformed, Refused, shown } from "../errors";
import type { State } from "../state";
import { CONTROL } from "./data";

const REASON_MAX = 1000;

/** The field `step` of the abort request. */
export function release(state: State, error: unknown): { stuck?: string; refused?: string; error?: string } {
  if (state.leak || (error instanceof Refused && error.word === "not-prepared")) {
    return { stuck: reason(`work may be committed outside the transaction: ${state.leak ?? shown(error)}`) };
  }
  return isDeliberate(error) ? { refused: reason(error.message) } : { error: reason(shown(error)) };
}

/** Whether the application has refused on purpose. */
export function isDeliberate(error: unknown): error is Refused {
  return error instanceof Refused && !error.answer && !(error instanceof Conflict || error instanceof Malformed);
}

function reason(text: string): string {
  return text.slice(0, REASON_MAX).split(CONTROL).join(" ").trim() || "the worker gave no reason";
}
