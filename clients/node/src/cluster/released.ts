// Translates between today's fields and the sentences of the releases up to ebf3a2f2. No other module reads or writes
// those sentences, and they must never change.

import type { Answer } from "../common/errors";
import markers from "./markers.json";
import { type Attempt, LEVEL, MALFORMED, type MarkerSql, type Release } from "./protocol";

/** A copy of the answer to `GET /v1/markers`, which these replicas do not have. */
export const RELEASED_MARKERS: Record<string, MarkerSql> = markers;

const TOOK_EFFECT = ". The step itself has taken effect";
// Each pattern matches the code and the detail of a problem. Its group is the `field`.
const REASONS = Object.entries({
  "bad-result": /^TV001[12] `result`/,
  "unknown-field": /unknown field `(.*?)`/,
  "unknown-variant": /unknown variant `(.*?)`/,
  "unknown-path": /^TV0012 \/\S* does not exist$/,
  "feature-level": /`otherwise` needs `within`|: all replicas must be upgraded, and answer once$/,
  "queue-full": /: its queue is full: it holds 256 signals with 64 KiB at most$/,
  "saga-ending": /: it is about to end, and the signal can only then start a new one$/,
});

/** Adds the fields that today's replicas have in a problem, or in the description of a saga. */
export function withFields(answer: Answer): Answer {
  const { code, detail, stuck } = answer;
  if (typeof stuck === "string" && stuck.endsWith(TOOK_EFFECT)) return { took_effect: true, ...answer };
  for (const [reason, pattern] of detail && !answer.reason ? REASONS : []) {
    const found = pattern.exec(`${code} ${detail}`);
    if (found) return { ...answer, reason, field: found[1] };
  }
  return answer;
}

/** The feature level of the cluster that has handed out an attempt, or a lower one. */
export function levelOf({ feature_level, visit, lease_millis }: Attempt): number {
  return feature_level || (visit ? LEVEL.paths : lease_millis ? LEVEL.leases : LEVEL.sagas);
}

/** How an abort says that the step has done its work, although it cannot commit. */
export function tookEffect(level: number, why: string): Release["step"] {
  return level >= LEVEL.fields ? { took_effect: why } : { fatal: why + TOOK_EFFECT };
}

/** Whether a replica refuses a claim because it knows no leases. */
export function predatesLeases({ reason, field }: Answer = {}): boolean {
  return reason === "unknown-field" && /^(worker|claim|lease_millis)$/.test(String(field));
}

/** Whether a replica refuses a request or a plan because it does not know feature level 9. */
export function predatesPaths({ reason, field, code }: Answer, path: string): boolean {
  if (reason === "unknown-path") return /\/signals$|^\/v1\/schedules\//.test(path);
  if (reason === "unknown-field") return /^(history|at_once|per_second|signals|children)$/.test(String(field));
  return reason === "feature-level" && code === MALFORMED;
}

/** Whether the result of an identity's query says that the user sees no table of branches. */
export function lacksBranchTable(identity: string): boolean {
  return identity.includes("no table triumvir_branch");
}
