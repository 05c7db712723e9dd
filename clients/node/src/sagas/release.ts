// What the end of an attempt means for its saga.

import type { Release } from "../cluster/protocol.js";
import { CONTROL, DATA_MAX, IS_FATAL, written } from "../cluster/saga-data.js";
import { AlreadyDone, causes, Conflict, Malformed, Refused, serverCode, shown, TriumvirError } from "../common/errors.js";
import type { Job } from "./job.js";
import { Later } from "./later.js";
import type { Declared } from "./plan.js";

const REASON_MAX = 1000;
// The cluster keeps only the beginning and the end of a traceback.
const TRACEBACK_END = 4096;
const UNIQUE_VIOLATION = /^(23505|1062|1586)$/;
// The row of an attempt that is being aborted can be in the way of the next one.
const UNIQUE_FAILURES = 2;

/** The function has returned or chosen what the cluster would refuse. */
export class Incurable extends TriumvirError {}

/** A local step's marker could not be written or read. Whatever the cause, only another attempt can decide. */
export class Undecided extends TriumvirError {}

export function release(job: Job, error: unknown): Release {
  const step = verdict(job, error);
  return step?.later || step?.refused ? { step } : { step, traceback: traceback(error) };
}

function verdict(job: Job, error: unknown): Release["step"] {
  const { state, malformed, isCall } = job;
  const { isRecalled, isHandedBack, progress } = job.heartbeats;
  if (state.leak || (error instanceof Refused && error.word === "not-prepared")) {
    return { stuck: reason(`work may be committed outside the transaction: ${state.leak ?? shown(error)}`) };
  }
  // Even after a refusal, the call may have done a part of its work, which its compensation must undo.
  if (isRecalled) return { later: { after_millis: 0 } };
  if (error instanceof Later) return { later: { after_millis: error.after, progress: error.progress } };
  if (isHandedBack) return { later: { after_millis: 0, progress: progress && JSON.parse(progress) } };
  if (isDeliberate(error)) return { refused: reason(error.message) };
  const why = reason(shown(error));
  if (malformed !== undefined && (isCall || job.database)) {
    return { took_effect: reason(`the cluster refuses the commit request as malformed: ${malformed}`) };
  }
  if (!isFatal(error, job.attempt.failures)) return { error: why };
  // A mistake in a choice throws before the function can return.
  const isBadChoice = !job.attempt.undo && causes(error).some((one) => one instanceof Incurable);
  return isCall && (job.hasReturned || isBadChoice) ? { took_effect: why } : { fatal: why };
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
export function resultIn({ attempt, database }: Job, steps: readonly Declared[], result: unknown): string {
  const { step, undo, input, results } = attempt;
  if (undo || result == null) return "null";
  const takesRoom = (name: string) => {
    const kind = steps.find((one) => one.name === name)?.kind ?? "elsewhere";
    // Only the cluster knows whether a step elsewhere is a wait. A local step commits before it hears from the cluster.
    return kind === "elsewhere" ? Boolean(database) : kind !== "wait";
  };
  const others = Object.keys(results).filter((name) => name !== step && takesRoom(name));
  let room = DATA_MAX;
  for (const value of [input, ...others.map((name) => results[name])]) {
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
