// The types with which TypeScript checks a chained declaration. There is no code behind them.

import type { HandleOf } from "../drivers/handles";
import type { Transaction } from "../transaction";
import type { Abortable } from "../waiting";
import type { Call } from "./context";
import type { SagaKey } from "./data";
import type { SagaDescription } from "./handle";
import type { LocalOptions, StepOptions, WaitOptions } from "./plan";
import type { WorkOptions } from "./worker";

/** What a value is after the cluster has stored it as JSON: a `bigint` and a `Date` are text, and nothing is `null`. */
export type Stored<T> = unknown extends T ? T : T extends void ? null : Written<T>;

type Written<T> = unknown extends T
  ? T
  : T extends bigint
    ? string
    : T extends Record<"toJSON", () => infer Json>
      ? Json
      : T extends object
        ? { [Field in keyof T]: Written<T[Field]> }
        : T;

type None = Record<never, never>;
type With<Results, Name extends string, R> = Results & Record<Name, Stored<Awaited<R>>>;
type In<Given, Name> = Name extends keyof Given ? Given[Name] : unknown;
/** A value that may be left out only if its type allows that. */
type Value<T, Options> = undefined extends T ? [value?: T, options?: Options] : [value: T, options?: Options];
type Undoing = Required<Pick<Call, "stepKey" | "givenUp">>;

/** A `Call` that knows the names and results of the steps before it. */
export interface TypedCall<Input, Results> extends Omit<Call<Stored<Input>>, "resultOf"> {
  /** Returns what an earlier step has returned, or the signal of a wait. Throws a `RangeError` if there is none. */
  resultOf<Name extends keyof Results & string>(step: Name): Results[Name];
  /** Returns `otherwise` if the saga is older than that step, or if it is a call that was given up. */
  resultOf<Name extends keyof Results & string, O>(step: Name, otherwise: O): Results[Name] | O;
}

/** A `Step` that knows the names and results of the steps before it. */
export type TypedStep<Input, Results, D> = Transaction<D> & TypedCall<Input, Results>;

/**
 * A `Saga` whose names and results TypeScript checks, which `Saga.typed` returns. Each method returns a type that knows
 * one more step, so chain the calls, and use the last result.
 */
export interface TypedSaga<Input, Given, D, Results = None, Signals = None> {
  /** The name of the kind, such as `order`. */
  readonly kind: string;
  /** As `Saga.step`. */
  step<Name extends string, R>(
    name: Name,
    run: (step: TypedStep<Input, Results, D>) => R,
    options?: StepOptions<TypedStep<Input, With<Results, Name, R>, D> & Undoing>,
  ): TypedSaga<Input, Given, D, With<Results, Name, R>, Signals>;
  /** As `Saga.local`. */
  local<Name extends string, At extends keyof D & string, R>(
    name: Name,
    database: At,
    run: (step: TypedStep<Input, Results, Pick<D, At>>, handle: HandleOf<D[At]>) => R,
    options?: LocalOptions<TypedStep<Input, With<Results, Name, R>, Pick<D, At>> & Undoing, HandleOf<D[At]>>,
  ): TypedSaga<Input, Given, D, With<Results, Name, R>, Signals>;
  /** As `Saga.call`. */
  call<Name extends string, R>(
    name: Name,
    run: (call: TypedCall<Input, Results>) => R,
    options?: StepOptions<TypedCall<Input, With<Results, Name, R>> & Undoing>,
  ): TypedSaga<Input, Given, D, With<Results, Name, R>, Signals>;
  /** As `Saga.wait`. Its result has the type that `Given` has for this name, or that of `otherwise`. */
  wait<Name extends string, O = never>(
    name: Name,
    options?: Omit<WaitOptions, "otherwise"> & Partial<Record<"otherwise", O>>,
  ): TypedSaga<Input, Given, D, With<Results, Name, In<Given, Name> | O>, Signals & Record<Name, In<Given, Name>>>;
  /** As `Saga.elsewhere`. Its result has the type that `Given` has for this name. */
  elsewhere<Name extends string>(name: Name): TypedSaga<Input, Given, D, With<Results, Name, In<Given, Name>>, Signals>;
  /** As `Saga.start`. */
  start(
    key: SagaKey,
    ...input: Value<Input, Abortable & Partial<Record<"transaction", Transaction>>>
  ): Promise<TypedHandle<Input, Results, Signals>>;
  /** As `Saga.handle`. */
  handle(key: SagaKey): TypedHandle<Input, Results, Signals>;
  /** As `Saga.work`. */
  work(options?: WorkOptions): Promise<void>;
}

/** A `SagaDescription` with the types of a `TypedSaga`. */
export interface TypedDescription<Input, Results> extends Omit<SagaDescription, "state" | "input" | "results"> {
  /** The saga has ended if this is `done`, `undone` or `terminated`. A `stuck` saga needs an operator. */
  state: SagaDescription["state"] | "terminated";
  /** The input that `start` was given. */
  input?: Stored<Input>;
  /** The results of the steps that are done, by their names. */
  results?: Partial<Results>;
}

/** A `SagaHandle` that knows the names of the saga's waits, and the types of their signals. */
export interface TypedHandle<Input, Results, Signals> {
  /** The saga's name, `KIND/KEY`. */
  readonly name: string;
  /** As `SagaHandle.describe`. */
  describe(options?: Abortable): Promise<TypedDescription<Input, Results>>;
  /** As `SagaHandle.wait`. */
  wait(options?: Abortable): Promise<"done" | "undone">;
  /** As `SagaHandle.signal`. */
  signal<Name extends keyof Signals & string>(
    name: Name,
    ...value: Value<Signals[Name], Abortable>
  ): Promise<TypedDescription<Input, Results>>;
  /** As `SagaHandle.cancel`. */
  cancel(options?: Abortable): Promise<TypedDescription<Input, Results>>;
}
