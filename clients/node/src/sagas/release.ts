// What the end of an attempt means for its saga.

import { AlreadyDone, causes, Conflict, Malformed, Refused, serverCode, shown, TriumvirError } from "../base/errors";
import type { Attempt, Release } from "../cluster/protocol";
import { CONTROL, DATA_MAX, IS_FATAL, needsLevel, written } from "../cluster/saga-data";
import type { Job } from "./job";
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

export function release(job: Job, error: unknown): Release {
  const { leak } = job.state;
  const { isRecalled, isHandedBack, progress } = job.heartbeats;
  const trace = job.attempt.lease_millis ? traceback(error) : undefined;
  if (leak || (error instanceof Refused && error.word === "not-prepared")) {
    const stuck = reason(`work may be committed outside the transaction: ${leak ?? shown(error)}`);
    return { step: { stuck }, traceback: trace };
  }
  // Even after a refusal, the call may have done a part of its work, which its compensation must undo.
  if (isRecalled) return { step: { later: { after_millis: 0 } } };
  if (error instanceof Later) {
    if (!job.attempt.visit) return { step: { error: needsLevel("`Later`") }, traceback: trace };
    return { step: { later: { after_millis: error.after, progress: error.progress } } };
  }
  if (isHandedBack) {
    return { step: { later: { after_millis: 0, progress: progress && JSON.parse(progress) } } };
  }
  if (isDeliberate(error)) return { step: { refused: reason(error.message) } };
  if (job.malformed !== undefined && job.attempt.lease_millis && (job.isCall || job.database)) {
    const why = `the cluster refuses the commit request as malformed: ${job.malformed.slice(0, 200)}`;
    return { step: { fatal: reason(why) + TOOK_EFFECT }, traceback: trace };
  }
  const field = job.attempt.lease_millis && isFatal(error, job.attempt.failures) ? "fatal" : "error";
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
export function resultIn({ step, undo, input, results }: Attempt, result: unknown): string {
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
  if (causes(error).some((one) => IS_FATAL in one)) return true;
  if (causes(error).some((one) => one instanceof Incurable || one instanceof AlreadyDone)) return true;
  return failures >= UNIQUE_FAILURES && UNIQUE_VIOLATION.test(serverCode(error) ?? "");
}
