// The steps that a worker declares, and their options.

import { count, DAY, kindOf, millis, TIME_MAX, word, written } from "../cluster/saga-data.js";
import { checkFunction, checkOptions } from "../common/checks.js";
import { Malformed, shown } from "../common/errors.js";
import type { Isolation } from "../transaction/transaction.js";
import type { CallAttempt, Kind, StepAttempt } from "./context.js";

const STEPS_MAX = 32;
const OTHERWISE_MAX = 256;
const ATTEMPTS_MAX = 1_000_000;
const VERSION_MAX = 2 ** 32 - 1;
const TIMEOUT_MAX = 5 * 60_000;
const LIMIT_MAX = 100_000;
const SIGNALS_MAX = 32;
const OPTIONS = ["undo", "pivot", "retired", "timeout", "attempts", "deadline", "pause", "pauseMax"];
export const LIMITS = ["atOnce", "perSecond"];

/** Limits on the attempts of a kind, or of a step with its compensation. They count over all workers. */
export interface Limits {
  /** At most so many attempts are out at once. From 1 to 100,000. */
  atOnce?: number;
  /** At most so many attempts begin within any second. From 1 to 100,000. */
  perSecond?: number;
}

/** The options of a kind of sagas. */
export interface SagaOptions extends Limits {
  /** The version of the list of steps, from 1. New sagas get the list with the highest one. */
  version?: number;
  /** A saga is undone unless it passes its pivot within so many milliseconds. */
  within?: number;
  /** The end of each saga starts one of this kind, whose input is a `SagaHistory`. */
  history?: Kind;
}

/** The options of a step or a call. */
export interface StepOptions<A> extends Limits {
  /**
   * The compensation. It is a transaction for a step and a call for a call. It runs only if this step was done, or is a
   * call that was given up.
   */
  undo?: (attempt: A) => unknown;
  /** Once this step is done, the saga is never undone. */
  pivot?: boolean;
  /** New sagas do not get this step. Those that have it still run it. */
  retired?: boolean;
  /** How many milliseconds a first attempt may take. Default: 10 seconds. At most 5 minutes. */
  timeout?: number;
  /** The step is given up when so many attempts have failed. Default: no limit. */
  attempts?: number;
  /** The step is given up if an attempt would be due more than so many milliseconds after its first. Default: no limit. */
  deadline?: number;
  /** The milliseconds of the pause after the first failure. It doubles with each further one. Default: 100. */
  pause?: number;
  /** The milliseconds of the longest pause. Default: 5 minutes, or `pause` if that is longer. */
  pauseMax?: number;
}

/** The options of a local step. */
export interface LocalOptions<A, Handle> extends Omit<StepOptions<A>, "undo"> {
  /** The compensation. It is a local step at the same database, and runs only if this step was done. */
  undo?: (attempt: A, handle: Handle) => unknown;
  /** The isolation level of the step and its compensation. Default: the connection's level. */
  isolation?: Isolation;
}

/** The options of a wait. */
export interface WaitOptions {
  /** After so many milliseconds without a signal, the wait is refused, or has the result `otherwise`. */
  within?: number;
  /** The result if no signal comes in time: at most 256 bytes of JSON. */
  otherwise?: unknown;
  /** Once this wait is done, the saga is never undone. */
  pivot?: boolean;
  /** The names of 1 to 32 signals that queue. Each visit takes the oldest, and has the result `{ signal, value }`. */
  signals?: readonly string[];
}

/** The options of a join. */
export interface JoinOptions {
  /** After so many milliseconds, the join is refused, or the children that have not finished are undone. */
  within?: number;
  /** The result of a child that is undone: at most 256 bytes of JSON. Without it, the join is then refused. */
  otherwise?: unknown;
  /** Once this join is done, the saga is never undone. */
  pivot?: boolean;
}

/** A step, as in a claim. What is not set is left out. */
export interface Declared {
  name: string;
  kind: "step" | "call" | "local" | "wait" | "elsewhere";
  undo?: boolean;
  pivot?: boolean;
  retired?: boolean;
  timeout_millis?: number;
  attempts?: number;
  deadline_millis?: number;
  pause_millis?: number;
  pause_max_millis?: number;
  within_millis?: number;
  otherwise?: unknown;
  signals?: string[];
  children?: boolean;
  at_once?: number;
  per_second?: number;
}

/** The fields of a claim that declare the plan. */
export interface Declaration {
  version?: number;
  within_millis?: number;
  history?: string;
  at_once?: number;
  per_second?: number;
  steps: Declared[];
}

export interface Code extends Pick<LocalOptions<StepAttempt & CallAttempt, unknown>, "undo" | "isolation"> {
  kind: "step" | "call" | "local";
  run(step: StepAttempt & CallAttempt, handle: unknown): unknown;
  /** The database of a local step. */
  database?: string;
}

const flag = (value: unknown) => (value ? true : undefined);
const isPlainWait = ({ kind, signals, children }: Declared) => kind === "wait" && !signals && !children;

function limits(owner: string, { atOnce, perSecond }: Limits): Pick<Declared, "at_once" | "per_second"> {
  return {
    at_once: count(`${owner} \`atOnce\``, atOnce, LIMIT_MAX),
    per_second: count(`${owner} \`perSecond\``, perSecond, LIMIT_MAX),
  };
}

function checkedSignals(wait: string, signals: readonly string[]): string[] {
  const names = Array.isArray(signals) ? signals.map((name) => word("a signal's name", name)) : [];
  if (names.length && names.length <= SIGNALS_MAX && new Set(names).size === names.length) return names;
  throw new Malformed(`${wait}: \`signals\` is an array of 1 to ${SIGNALS_MAX} different names: ${shown(signals)}`);
}

export class Plan {
  readonly declaration: Declaration;
  readonly code = new Map<string, Code>();
  isSealed = false;

  constructor(options: SagaOptions) {
    this.declaration = {
      version: count("a saga's `version`", options.version, VERSION_MAX),
      within_millis: millis("a saga's `within`", options.within, TIME_MAX),
      history: options.history === undefined ? undefined : kindOf("a saga's `history`", options.history),
      ...limits("a saga's", options),
      steps: [],
    };
  }

  addWork(name: string, code: Code, options: LocalOptions<never, never>): void {
    checkOptions(options, ...OPTIONS, ...LIMITS, ...(code.kind === "local" ? ["isolation"] : []));
    const { undo, isolation } = options;
    checkFunction(code.run);
    if (undo !== undefined) checkFunction(undo);
    this.add({
      name,
      kind: code.kind,
      undo: flag(undo),
      pivot: flag(options.pivot),
      retired: flag(options.retired),
      timeout_millis: millis(`${name}: \`timeout\``, options.timeout, TIMEOUT_MAX),
      attempts: count(`${name}: \`attempts\``, options.attempts, ATTEMPTS_MAX),
      deadline_millis: millis(`${name}: \`deadline\``, options.deadline, TIME_MAX),
      pause_millis: millis(`${name}: \`pause\``, options.pause, DAY),
      pause_max_millis: millis(`${name}: \`pauseMax\``, options.pauseMax, DAY),
      ...limits(`${name}:`, options),
    });
    this.code.set(name, { ...code, undo, isolation } as Code);
  }

  addWait(name: string, options: WaitOptions): void {
    checkOptions(options, "within", "otherwise", "pivot", "signals");
    const { signals } = options;
    this.addWaiting(name, options, signals === undefined ? {} : { signals: checkedSignals(name, signals) });
  }

  addJoin(name: string, options: JoinOptions): void {
    checkOptions(options, "within", "otherwise", "pivot");
    this.addWaiting(name, options, { children: true });
  }

  addElsewhere(name: string): void {
    if (!this.declaration.version) {
      throw new Malformed(`${word("a step's name", name)} runs elsewhere, so the saga needs the option \`version\``);
    }
    this.add({ name, kind: "elsewhere" });
  }

  private addWaiting(name: string, options: JoinOptions, fields: Partial<Declared>): void {
    const within = millis(`${name}: \`within\``, options.within, TIME_MAX);
    let { otherwise } = options;
    if (otherwise !== undefined) otherwise = JSON.parse(written(`${name}: \`otherwise\``, otherwise, OTHERWISE_MAX));
    const pivot = flag(options.pivot);
    const wait: Declared = { name, kind: "wait", pivot, within_millis: within, otherwise, ...fields };
    const all = [...this.declaration.steps, wait];
    const both = all.filter(isPlainWait).find((plain) => all.some(({ signals }) => signals?.includes(plain.name)));
    if (both) throw new Malformed(`${both.name} is the name of a plain wait, so it cannot be a signal that queues`);
    this.add(wait);
  }

  private add(step: Declared): void {
    const { steps } = this.declaration;
    word("a step's name", step.name);
    if (this.isSealed) throw new Malformed(`a worker has begun without ${step.name}: declare all steps first`);
    if (steps.some(({ name }) => name === step.name)) throw new Malformed(`two steps are named ${step.name}`);
    if (steps.filter(({ retired }) => retired === step.retired).length >= STEPS_MAX) {
      throw new Malformed(`a saga has at most ${STEPS_MAX} steps`);
    }
    steps.push(step);
  }
}
