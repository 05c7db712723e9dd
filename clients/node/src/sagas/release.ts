// What the end of an attempt means for its saga.

import { AlreadyDone, causes, Conflict, Malformed, Refused, serverCode, shown, TriumvirError } from "../errors";
import type { State } from "../state";
import type { Claim } from "./claims";
import { CONTROL, DATA_MAX, INCURABLE, needsLevel, written } from "./data";
import { Later } from "./later";

const REASON_MAX = 1000;
// The cluster keeps only the beginning and the end of a traceback.
const TRACEBACK_END = 4096;
const UNIQUE_VIOLATION = /^(23505|1062|1586)$/;
// The row of an attempt that is being aborted can be in the way of the next one.
const UNIQUE_FAILURES = 2;
// The cluster recognizes these words at the end of a reason.
const TOOK_EFFECT = ". The step itself has taken effect";

/** The function has returned or chosen what the cluster would refuse. */
export class Incurable extends TriumvirError {}

/** A local step's marker could not be written or read. Whatever the cause, only another attempt can decide. */
export class Undecided extends TriumvirError {}

/** The fields of the abort request. */
export interface Release {
  step?: {
    stuck?: string;
    refused?: string;
    fatal?: string;
    error?: string;
    later?: { after_millis: number; progress?: unknown };
  };
  traceback?: string;
}

export function release({ leak, step, isRecalled }: State, error: unknown): Release {
  if (!step) return {};
  const trace = step.isLeased ? traceback(error) : undefined;
  if (leak || (error instanceof Refused && error.word === "not-prepared")) {
    const stuck = reason(`work may be committed outside the transaction: ${leak ?? shown(error)}`);
    return { step: { stuck }, traceback: trace };
  }
  // Even after a refusal, the call may have done a part of its work, which its compensation must undo.
  if (isRecalled) return { step: { later: { after_millis: 0 } } };
  if (error instanceof Later) {
    if (!step.visit) return { step: { error: needsLevel("`Later`") }, traceback: trace };
    return { step: { later: { after_millis: error.after, progress: error.progress } } };
  }
  if (step.isHandedBack) {
    return { step: { later: { after_millis: 0, progress: step.progress && JSON.parse(step.progress) } } };
  }
  if (isDeliberate(error)) return { step: { refused: reason(error.message) } };
  if (step.malformed !== undefined && step.isLeased && (step.isCall || step.database)) {
    const why = `the cluster refuses the commit request as malformed: ${step.malformed.slice(0, 200)}`;
    return { step: { fatal: reason(why) + TOOK_EFFECT }, traceback: trace };
  }
  const field = step.isLeased && isFatal(error, step.failures) ? "fatal" : "error";
  return { step: { [field]: reason(shown(error)) }, traceback: trace };
}

/** Whether the application has refused on purpose. */
export function isDeliberate(error: unknown): error is Refused {
  return error instanceof Refused && !error.answer && !(error instanceof Conflict || error instanceof Malformed);
}

export function reason(text: string): string {
  return text.slice(0, REASON_MAX).split(CONTROL).join(" ").trim() || "the worker gave no reason";
}

/** The stacks of an error and its causes. It leaves out their other fields, which may have secrets. */
export function traceback(error: unknown): string {
  const all = causes(error).map((one) => {
    const [head, stack] = [shown(one), typeof one.stack === "string" ? one.stack : ""];
    // Sequelize's stacks lack the message.
    return stack.includes(one.message) ? stack : `${head}\n${stack}`.trimEnd();
  });
  const text = all.join("\ncaused by ") || shown(error);
  const isLong = text.length > 2 * TRACEBACK_END;
  return (isLong ? `${text.slice(0, TRACEBACK_END)}…${text.slice(-TRACEBACK_END)}` : text).replace(
    /\p{Cs}/gu,
    "\ufffd",
  );
}

/** The JSON of what a function has returned. It shares its room with the input and the other steps' results. */
export function resultIn({ step, undo, input, results }: Claim, result: unknown): string {
  if (undo || result == null) return "null";
  let room = DATA_MAX;
  for (const value of [input, ...Object.values({ ...results, [step]: null })]) {
    if (value != null) room -= Buffer.byteLength(JSON.stringify(value));
  }
  try {
    return written("the step's result", result, Math.max(room, 0));
  } catch (error) {
    throw new Incurable(error instanceof Error ? error.message : shown(error));
  }
}

/** Whether a retry cannot help. */
function isFatal(error: unknown, failures: number): boolean {
  if (error instanceof Undecided) return false;
  if (causes(error).some((one) => INCURABLE in one)) return true;
  if (causes(error).some((one) => one instanceof Incurable || one instanceof AlreadyDone)) return true;
  return failures >= UNIQUE_FAILURES && UNIQUE_VIOLATION.test(serverCode(error) ?? "");
}
