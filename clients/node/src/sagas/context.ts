// What the function of a step knows about its attempt.

import type { Databases } from "../drivers/handles";
import { shown } from "../errors";
import type { Transaction } from "../transaction";
import type { Claim } from "./claims";
import { keyOf } from "./data";

/** An attempt at a call of an ordinary API. Send `key` to that API as the idempotency key. */
export interface Call<Input = unknown> {
  /** The saga's name, `KIND/KEY`. */
  readonly saga: string;
  /** The key that `start` was given, as text. */
  readonly sagaKey: string;
  /** The input that `start` was given. */
  readonly input: Input;
  /** The idempotency key: the same for all attempts at this step, and another for its compensation. */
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
   * Returns what an earlier step has returned, or the signal of a wait. A saga that is older than that step has no such
   * result, nor has a call that was given up: then it returns `otherwise`, or throws a `RangeError` if you pass none.
   */
  resultOf<R = unknown>(step: string, ...otherwise: [R?]): R;
}

/** An attempt at a step: a transaction whose commit also moves the saga. */
export type Step<Input = unknown, D = Databases> = Transaction<D> & Call<Input>;

export function contextOf(claim: Claim): Omit<Call, "signal"> {
  const { saga, input, key, failures, results } = claim;
  const givenUp = Boolean(claim.given_up);
  function resultOf<R>(step: string, ...otherwise: [R?]): R {
    const isGivenUp = givenUp && step === claim.step;
    if (!isGivenUp && Object.hasOwn(results, step)) return results[step] as R;
    if (otherwise.length) return otherwise[0] as R;
    throw new RangeError(
      isGivenUp
        ? `${saga} has no result of ${shown(step)}, because that call was given up: undo what it has done under \`stepKey\``
        : `${saga} has no result of ${shown(step)}, only of [${Object.keys(results).join(", ")}]`,
    );
  }
  return { saga, sagaKey: keyOf(saga), input, key, stepKey: claim.step_key ?? undefined, givenUp, failures, resultOf };
}
