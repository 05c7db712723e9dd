// What the function of a step knows about its attempt.

import type { Attempt } from "../cluster/protocol.js";
import { keyOf, type SagaKey } from "../cluster/saga-data.js";
import { shown } from "../common/errors.js";
import type { Databases } from "../drivers/handles.js";
import type { Transaction } from "../transaction/transaction.js";
import type { Choice } from "./choice.js";
import type { Heartbeats } from "./heartbeats.js";

/** What every attempt has. `CallAttempt` adds the rest. */
export interface Call<Input = unknown> {
  /** The saga's name, `KIND/KEY`. */
  readonly saga: string;
  /** The key that `start` was given, as text. */
  readonly sagaKey: string;
  /** The input that `start` was given. */
  readonly input: Input;
  /** The idempotency key: the same for all attempts at this visit of the step, and another for its compensation. */
  readonly key: string;
  /** In a compensation: the `key` that its step had. */
  readonly stepKey?: string;
  /** In a compensation: whether its call was given up. That has no result, and may or may not have had its effect. */
  readonly givenUp?: boolean;
  /** How many attempts at this step have failed before. */
  readonly failures: number;
  /** Aborts when the attempt's time has passed, or the cluster has taken it back. */
  readonly signal: AbortSignal;
  /**
   * Returns what the latest visit of a step has returned, or the signal of a wait. A step that has not run has no
   * result, nor has a call that was given up: then it returns `otherwise`, or throws a `RangeError` if you pass none.
   */
  resultOf<R = unknown>(step: string, ...otherwise: [R?]): R;
}

/** A transaction whose commit also moves the saga. `StepAttempt` adds the rest. */
export type Step<Input = unknown, D = Databases> = Transaction<D> & Call<Input>;

/** Where an attempt is on its saga's path. */
export interface Position {
  /** How many times the saga has come to this step, from 1. A compensation has the number of its visit. */
  readonly visit: number;
  /** The cluster's time at the beginning of the attempt. `TestServer.advance` moves it. */
  readonly now: Date;
  /** The name of the saga that has started this one as its child. */
  readonly parent?: string;
  /** What a heartbeat or `Later` of this visit has stored last, or else `undefined`. */
  readonly progress: unknown;
  /**
   * The W3C trace context with which the saga, or the one that has caused it, was started. It is missing unless that
   * trace was sampled.
   */
  readonly traceparent?: string;
}

/** A kind of sagas: its name, or what `Triumvir.saga` returns. */
export type Kind = string | Readonly<Record<"kind", string>>;

type InputOf<K> = K extends Record<"start", (key: SagaKey, ...rest: infer Rest) => unknown> ? Rest[0] : unknown;
type InputFor<K> = undefined extends InputOf<K> ? [input?: InputOf<K>] : [input: InputOf<K>];

/**
 * How a step says what follows it. The choice commits with the step. After a mistake in it, such as an unknown name, the
 * saga is stuck. A compensation cannot choose.
 */
export interface Choices<Name extends string = string> {
  /** Makes this step of the plan the next one. The last call of `goTo` or `end` wins. */
  goTo(step: Name): void;
  /** Makes the current step the last one. It cannot also set a timer. */
  end(): void;
  /** The next step begins so many milliseconds after the commit. If it is a wait, it runs out then. */
  wakeAfter(millis: number): void;
  /** As `wakeAfter`, but at a time. One in the past is due at once. The last call of either wins. */
  wakeAt(time: Date | number): void;
  /** Starts a child saga if and only if this step is done. No saga may have its name yet. */
  startChild<K extends Kind>(kind: K, key: SagaKey, ...input: InputFor<K>): void;
}

/** How a call runs for longer than its `timeout`. */
export interface Heartbeat {
  /**
   * Gives the attempt its whole `timeout` again, and stores `progress`. Heartbeats that come too often are dropped, but
   * a call that fails first sends its last progress. It rejects, and `signal` aborts, if the attempt was taken back,
   * the saga is to be undone, or the worker is stopping. Let that end your function.
   */
  heartbeat(progress?: unknown): Promise<void>;
}

/** An attempt at a call of an ordinary API. Send `key` to that API as the idempotency key. */
export type CallAttempt<Input = unknown> = Call<Input> & Position & Choices & Heartbeat;

/** An attempt at a step or a local step. */
export type StepAttempt<Input = unknown, D = Databases> = Step<Input, D> & Position & Choices;

export function contextOf(attempt: Attempt, choice: Choice, heartbeats: Heartbeats): Omit<CallAttempt, "signal"> {
  const { saga, input, key, failures, results } = attempt;
  const givenUp = Boolean(attempt.given_up);
  function resultOf<R>(step: string, ...otherwise: [R?]): R {
    const isGivenUp = givenUp && step === attempt.step;
    if (!isGivenUp && Object.hasOwn(results, step)) return results[step] as R;
    if (otherwise.length) return otherwise[0] as R;
    throw new RangeError(
      isGivenUp
        ? `${saga} has no result of ${shown(step)}, because that call was given up: undo what it has done under \`stepKey\``
        : `${saga} has no result of ${shown(step)}, only of [${Object.keys(results).join(", ")}]`,
    );
  }
  return {
    saga,
    sagaKey: keyOf(saga),
    input,
    key,
    stepKey: attempt.step_key ?? undefined,
    givenUp,
    failures,
    resultOf,
    visit: attempt.visit,
    now: new Date(attempt.now_millis),
    parent: attempt.parent ?? undefined,
    progress: attempt.progress ?? undefined,
    traceparent: attempt.traceparent || undefined,
    goTo: (step) => choice.goTo(step),
    end: () => choice.end(),
    wakeAfter: (millis) => choice.wakeAfter(millis),
    wakeAt: (time) => choice.wakeAt(time),
    startChild: (kind, child, ...given) => choice.startChild(kind, child, given[0]),
    heartbeat: (progress) => heartbeats.beat(progress),
  };
}
