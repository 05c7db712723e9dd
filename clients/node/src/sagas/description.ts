// How the cluster describes a saga.

/** An attempt that has failed. */
export interface FailedAttempt {
  /** The name of its step. */
  step: string;
  /** Whether it was an attempt at the compensation. */
  undo: boolean;
  /** Which attempt at that step it was. */
  number: number;
  /** The name of its worker. */
  worker: string | null;
  /** Its id. */
  transaction: string;
  /** When it began, in milliseconds since 1970. */
  began_millis: number | null;
  /** When it ended, in milliseconds since 1970. */
  ended_millis: number;
  /** Why it has failed. */
  error: string;
  /** The stacks of the error and its causes. */
  traceback: string | null;
}

/** A signal that no wait has taken yet. */
export interface QueuedSignal {
  /** Its name. */
  name: string;
  /** Its value. */
  value: unknown;
}

/** A child, as its parent knows it. */
export interface ChildSaga {
  /** Its name, `KIND/KEY`. */
  name: string;
  /** The step that has started it. */
  step: string;
  /** The visit of that step. */
  visit: number;
  /** A `finished` child has run all its steps, but its parent may still undo it. */
  state: "running" | "finished" | "done" | "undone" | "terminated";
}

/** One event on a saga's path. */
export interface SagaEvent {
  /** The name of its step. */
  step: string;
  /** The visit of that step. */
  visit: number;
  /** What has happened: `done`, `refused`, `given-up` or `undone`. */
  kind: string;
  /** When it has happened, in milliseconds since 1970. */
  at_millis: number;
}

/** The input of a saga whose kind is the `history` of another. */
export interface SagaHistory {
  /** The name of the saga that has ended. */
  name: string;
  /** How it has ended. */
  state: "done" | "undone" | "terminated";
  /** Why it was undone or terminated. */
  cause: string | null;
  /** The name of its parent. */
  parent: string | null;
  /** When it started, in milliseconds since 1970. */
  started_millis: number;
  /** When it ended, in milliseconds since 1970. */
  ended_millis: number;
  /** Its input. */
  input: unknown;
  /** The latest result of each step. */
  results: Record<string, unknown>;
  /** Its last 100 events. */
  timeline: SagaEvent[];
}

/** Where a saga is. Of one that ended long ago, only `name` and `state` are known. */
export interface SagaDescription {
  /** The saga's name, `KIND/KEY`. */
  name: string;
  /** The saga has ended if this is `done` or `undone`, or `terminated` by an operator. A `stuck` saga needs an operator. */
  state: "starting" | "running" | "waiting" | "undoing" | "stuck" | "done" | "undone" | "terminated";
  /** When it started, in milliseconds since 1970. */
  started_millis?: number | null;
  /** The version of its list of steps. */
  version?: number | null;
  /** The name of the worker that runs its current attempt. */
  worker?: string | null;
  /** The latest attempts that have failed. */
  failed?: FailedAttempt[];
  /** The name of the current step. */
  step?: string | null;
  /** The later local steps that an attempt may have done without a report. */
  reached?: string[];
  /** Whether the saga goes backwards, and runs its compensations. */
  undo?: boolean;
  /** Why it is undone, or will be. */
  cause?: string | null;
  /** What has become of the last cancel. It is `uncertain` while a step runs that cannot be compensated. */
  cancel?: "accepted" | "uncertain" | "too-late" | null;
  /** Why it needs an operator. */
  stuck?: string | null;
  /** Whether the step at which it is stuck has done its work, although that could not be recorded. */
  took_effect?: boolean;
  /** How many attempts at the current step have failed. */
  failures?: number;
  /** Why the last attempt at the current step has failed. */
  error?: string | null;
  /** The input that `start` was given. */
  input?: unknown;
  /** The results of the steps that are done, by their names. */
  results?: Record<string, unknown>;
  /** The values of the signals, by the names of their waits. */
  signals?: Record<string, unknown>;
  /** How many times the saga has come to the current step. */
  visit?: number | null;
  /** What a heartbeat or `Later` of this visit has stored last. */
  progress?: unknown;
  /** The name of the saga that has started this one as its child. */
  parent?: string | null;
  /** Whether it is a child that has run all its steps, and waits until its parent can no longer undo it. */
  finished?: boolean;
  /** The signals in its queue, the oldest first. */
  queued?: QueuedSignal[];
  /** Its children, in the order of their start. */
  children?: ChildSaga[];
  /** Its latest events. */
  timeline?: SagaEvent[];
}
