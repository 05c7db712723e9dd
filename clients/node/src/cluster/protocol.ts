// What the package and the cluster tell each other.

import type { Answer } from "../common/errors.js";
import type { Written } from "../common/values.js";

/** The code for a participant that is down. */
export const DOWN = "TV0057";
/** The code for a caller whose token has expired, who is revoked, or who lacks a permission. */
export const DENIED = "TV0053";
/** The code for a heuristic outcome. */
export const ENDED_OTHERWISE = "TV0047";
export const [TOO_LARGE, MALFORMED] = ["TV0011", "TV0012"];

/** The statements of local steps for one kind of database. They have placeholders such as `{table}`. */
export type MarkerSql = Record<"find" | "insert" | "read" | "has_expired" | "delete_expired", string> &
  Record<"create" | "confirm", string[]>;

/** An attempt, as the cluster hands it out. */
export interface Attempt {
  id: string;
  saga: string;
  step: string;
  undo: boolean;
  input: unknown;
  results: Record<string, unknown>;
  key: string;
  failures: number;
  timeout_millis: number;
  lease_millis?: number | null;
  step_key?: string | null;
  given_up?: boolean;
  visit: number;
  now_millis: number;
  progress?: unknown;
  parent?: string | null;
  traceparent?: string | null;
  local?: {
    at_millis: number;
    refusal_undoes: boolean;
    close?: string | null;
    expired_before_millis: number;
    /** The later steps of a run. */
    ahead?: { step: string; key: string; refusal_undoes: boolean }[];
    ahead_millis?: number;
  } | null;
}

/** The JSON for `next` in a commit, and the function for the attempt that answers it. */
export interface Next {
  claim: string;
  take(answer: Answer): void;
}

/** What all commit requests of a transaction say about its votes. */
export interface Votes {
  carried?: { voters: string; locks: string; proved: boolean };
  not_carried?: string;
}

/** A transaction, as far as its commit request needs it. The answer sets `results` or `malformed`. */
export interface Commit {
  readonly id: string;
  readonly firstAttempt: string;
  readonly parts: ReadonlyMap<string, Written>;
  readonly result?: string;
  readonly step?: { next(): Next | undefined; passed(): string | undefined; malformed?: string };
  readonly votes?: Votes;
  /** Whether an earlier commit request may have been applied. */
  isInDoubt?: boolean;
  results: Record<string, unknown>;
  preparedParts(): string[];
}

/** The fields of the abort request. */
export interface Release {
  step?: {
    stuck?: string;
    refused?: string;
    fatal?: string;
    took_effect?: string;
    error?: string;
    later?: { after_millis: number; progress?: unknown };
  };
  traceback?: string;
  /** In a run, the JSON of the results of its earlier steps. */
  passed?: string;
}

/** A checked signal, with the JSON of each field of its request. */
export interface Signal {
  saga: string;
  fields: Record<string, string>;
}

/** A query with one text as its result, and the result in the participant's database. */
export interface Identity {
  query: string;
  value: string;
  /** A second result that a local step accepts. Without it, local steps check nothing. */
  local?: string;
}
