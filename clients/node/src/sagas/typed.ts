// The types with which TypeScript checks a chained declaration. There is no code behind them.

import type { SagaKey } from "../cluster/saga-data.js";
import type { Abortable } from "../common/waiting.js";
import type { HandleOf } from "../drivers/handles.js";
import type { Transaction } from "../transaction/transaction.js";
import type { Call, Choices, Heartbeat, Position } from "./context.js";
import type { SagaDescription } from "./description.js";
import type { FindOptions } from "./find.js";
import type { JoinOptions, LocalOptions, StepOptions } from "./plan.js";
import type { Schedule, ScheduleOptions } from "./schedules.js";
import type { SignalOptions, SignalOrStartOptions } from "./signals.js";
import type { WorkOptions } from "./worker.js";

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
type Choosing<Results, Given, Name> = Choices<(keyof Results | keyof Given | Name) & string>;
/** What a step must return if `Given` has its name. */
type Promised<Given, Name> = In<Given, Name> | PromiseLike<In<Given, Name>>;
type Waiting<O> = Omit<JoinOptions, "otherwise"> & Partial<Record<"otherwise", O>>;
type Values<Given, Signal extends string> = { [Name in Signal]: In<Given, Name> };
type Taken<Given, Signal> = Signal extends string ? { signal: Signal; value: In<Given, Signal> } : never;
type ElementOf<List> = List extends readonly (infer Element)[] ? Element : unknown;
/** Options whose `input` may be left out only if its type allows that. */
type WithInput<Input, Options> = undefined extends Input
  ? [options?: Options]
  : [options: Options & Record<"input", Input>];

/** An attempt that knows the names and results of the steps before it, and of those in `Given`. */
export interface TypedCall<Input, Results, Given = None> extends Omit<Call<Stored<Input>>, "resultOf">, Position {
  /** Returns what an earlier step has returned, or the signal of a wait. Throws a `RangeError` if there is none. */
  resultOf<Name extends keyof Results & string>(step: Name): Results[Name];
  /** Returns `otherwise` if that step has not run, or if it is a call that was given up. */
  resultOf<Name extends keyof Results & string, O>(step: Name, otherwise: O): Results[Name] | O;
  /** In a loop: the latest result of this step or a later one, whose type `Given` has. */
  resultOf<Name extends keyof Given & string, O>(step: Name, otherwise: O): Stored<Given[Name]> | O;
}

/** A `TypedCall` that is also a transaction. */
export type TypedStep<Input, Results, D, Given = None> = Transaction<D> & TypedCall<Input, Results, Given>;

/**
 * A `Saga` whose names and results TypeScript checks, which `Saga.typed` returns. Each method returns a type that knows
 * one more step, so chain the calls, and use the last result.
 */
export interface TypedSaga<Input, Given, D, Results = None, Signals = None> {
  /** The name of the kind, such as `order`. */
  readonly kind: string;
  /** As `Saga.step`. */
  step<Name extends string, R extends Promised<Given, Name>>(
    name: Name,
    run: (step: TypedStep<Input, Results, D, Given> & Choosing<Results, Given, Name>) => R,
    options?: StepOptions<TypedStep<Input, With<Results, Name, R>, D, Given> & Undoing>,
  ): TypedSaga<Input, Given, D, With<Results, Name, R>, Signals>;
  /** As `Saga.local`. */
  local<Name extends string, At extends keyof D & string, R extends Promised<Given, Name>>(
    name: Name,
    database: At,
    run: (
      step: TypedStep<Input, Results, Pick<D, At>, Given> & Choosing<Results, Given, Name>,
      handle: HandleOf<D[At]>,
    ) => R,
    options?: LocalOptions<TypedStep<Input, With<Results, Name, R>, Pick<D, At>, Given> & Undoing, HandleOf<D[At]>>,
  ): TypedSaga<Input, Given, D, With<Results, Name, R>, Signals>;
  /** As `Saga.call`. */
  call<Name extends string, R extends Promised<Given, Name>>(
    name: Name,
    run: (call: TypedCall<Input, Results, Given> & Choosing<Results, Given, Name> & Heartbeat) => R,
    options?: StepOptions<TypedCall<Input, With<Results, Name, R>, Given> & Undoing & Heartbeat>,
  ): TypedSaga<Input, Given, D, With<Results, Name, R>, Signals>;
  /** As `Saga.wait`. Its result has the type that `Given` has for this name, or that of `otherwise`. */
  wait<Name extends string, O = never>(
    name: Name,
    options?: Waiting<O> & Partial<Record<"signals", undefined>>,
  ): TypedSaga<Input, Given, D, With<Results, Name, In<Given, Name> | O>, Signals & Record<Name, In<Given, Name>>>;
  /** With `signals`, its result is `{ signal, value }`, and `Given` has the type of each signal's value. */
  wait<Name extends string, Signal extends string, O = never>(
    name: Name,
    options: Waiting<O> & Record<"signals", readonly Signal[]>,
  ): TypedSaga<Input, Given, D, With<Results, Name, Taken<Given, Signal> | O>, Signals & Values<Given, Signal>>;
  /** As `Saga.join`. `Given` has the type of its result, which is an array. `otherwise` can be among its elements. */
  join<Name extends string, O = never>(
    name: Name,
    options?: Waiting<O>,
  ): TypedSaga<Input, Given, D, With<Results, Name, (ElementOf<In<Given, Name>> | O)[]>, Signals>;
  /** As `Saga.elsewhere`. Its result has the type that `Given` has for this name. */
  elsewhere<Name extends string>(name: Name): TypedSaga<Input, Given, D, With<Results, Name, In<Given, Name>>, Signals>;
  /** As `Saga.start`. */
  start(
    key: SagaKey,
    ...input: Value<Input, Abortable & Partial<Record<"transaction", Transaction>>>
  ): Promise<TypedHandle<Input, Results, Signals>>;
  /** As `Saga.signalOrStart`. */
  signalOrStart<Name extends keyof Signals & string>(
    key: SagaKey,
    name: Name,
    value: Signals[Name],
    ...options: WithInput<Input, SignalOrStartOptions<Input>>
  ): Promise<TypedHandle<Input, Results, Signals>>;
  /** As `Saga.schedule`. */
  schedule(name: string, cron: string, ...options: WithInput<Input, ScheduleOptions<Input>>): Promise<Schedule>;
  /** As `Saga.pauseSchedule`. */
  pauseSchedule(name: string, options?: Abortable): Promise<Schedule>;
  /** As `Saga.resumeSchedule`. */
  resumeSchedule(name: string, options?: Abortable): Promise<Schedule>;
  /** As `Saga.unschedule`. */
  unschedule(name: string, options?: Abortable): Promise<void>;
  /** As `Saga.schedules`. */
  schedules(options?: Abortable): Promise<Schedule[]>;
  /** As `Saga.find`. */
  find(options?: FindOptions): Promise<TypedDescription<Input, Results>[]>;
  /** As `Saga.handle`. */
  handle(key: SagaKey): TypedHandle<Input, Results, Signals>;
  /** As `Saga.work`. */
  work(options?: WorkOptions): Promise<void>;
}

/** A `SagaDescription` with the types of a `TypedSaga`. */
export interface TypedDescription<Input, Results> extends Omit<SagaDescription, "input" | "results"> {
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
    ...value: Value<Signals[Name], Omit<SignalOptions, "transaction">>
  ): Promise<TypedDescription<Input, Results>>;
  /** With the option `transaction`, the signal arrives if and only if that commits. */
  signal<Name extends keyof Signals & string>(name: Name, value: Signals[Name], options: SignalOptions): Promise<void>;
  /** As `SagaHandle.cancel`. */
  cancel(options?: Abortable): Promise<TypedDescription<Input, Results>>;
}
