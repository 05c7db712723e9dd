// What the package and the cluster tell each other.

import type { Answer } from "../base/errors";
import type { Written } from "../base/values";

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
  /** A cluster below feature level 9 sends none of these four. */
  visit?: number | null;
  now_millis?: number | null;
  progress?: unknown;
  parent?: string | null;
  local?: { at_millis: number; refusal_undoes: boolean; close?: string | null; expired_before_millis: number } | null;
}

/** The JSON for `next` in a commit, and the function for the attempt that answers it. */
export interface Next {
  claim: string;
  take(answer: Answer): void;
}

/** A transaction, as far as its commit request needs it. The answer sets `results` or `malformed`. */
export interface Commit {
  readonly id: string;
  readonly firstAttempt: string;
  readonly parts: ReadonlyMap<string, Written>;
  readonly result?: string;
  readonly step?: { next(): Next | undefined; malformed?: string };
  results: Record<string, unknown>;
  preparedParts(): string[];
}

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

/** A checked signal, with the JSON of each field of its request. */
export interface Signal {
  saga: string;
  fields: Record<string, string>;
}

/** A query with one text as its result, and the result in the participant's database. */
export interface Identity {
  query: string;
  value: string;
}
