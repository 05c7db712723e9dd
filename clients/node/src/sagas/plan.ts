// The steps that a worker declares, and their options.

import { checkFunction, checkOptions } from "../checks";
import { Malformed } from "../errors";
import type { Isolation } from "../transaction";
import type { Step } from "./context";
import { count, millis, word, written } from "./data";

const STEPS_MAX = 32;
const OTHERWISE_MAX = 256;
const ATTEMPTS_MAX = 1_000_000;
const VERSION_MAX = 2 ** 32 - 1;
const TIMEOUT_MAX = 5 * 60_000;
const DAY = 86_400_000;
const WITHIN_MAX = 36_500 * DAY;
const OPTIONS = ["undo", "pivot", "retired", "timeout", "attempts", "deadline", "pause", "pauseMax"];

/** The options of a kind of sagas. */
export interface SagaOptions {
  /** The version of the list of steps, from 1. New sagas get the list with the highest one. */
  version?: number;
  /** A saga is undone unless it passes its pivot within so many milliseconds. */
  within?: number;
}

/** The options of a step or a call. */
export interface StepOptions<A> {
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
  /** The result if no signal comes in time: at most 256 bytes of JSON. It needs `within`. */
  otherwise?: unknown;
  /** Once this wait is done, the saga is never undone. */
  pivot?: boolean;
}

/** A step, as in a claim. What is not set is left out, because older replicas do not know all fields. */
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
}

/** The fields of a claim that declare the plan. */
export interface Declaration {
  version?: number;
  within_millis?: number;
  steps: Declared[];
}

export interface Code extends Pick<LocalOptions<Step, unknown>, "undo" | "isolation"> {
  kind: "step" | "call" | "local";
  run(step: Step, handle: unknown): unknown;
  /** The database of a local step. */
  database?: string;
}

const flag = (value: unknown) => (value ? true : undefined);

export class Plan {
  readonly declaration: Declaration;
  readonly code = new Map<string, Code>();
  isSealed = false;

  constructor(options: SagaOptions) {
    this.declaration = {
      version: count("a saga's `version`", options.version, VERSION_MAX),
      within_millis: millis("a saga's `within`", options.within, WITHIN_MAX),
      steps: [],
    };
  }

  addWork(name: string, code: Code, options: LocalOptions<never, never>): void {
    checkOptions(options, ...OPTIONS, ...(code.kind === "local" ? ["isolation"] : []));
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
      deadline_millis: millis(`${name}: \`deadline\``, options.deadline, WITHIN_MAX),
      pause_millis: millis(`${name}: \`pause\``, options.pause, DAY),
      pause_max_millis: millis(`${name}: \`pauseMax\``, options.pauseMax, DAY),
    });
    this.code.set(name, { ...code, undo, isolation } as Code);
  }

  addWait(name: string, options: WaitOptions): void {
    checkOptions(options, "within", "otherwise", "pivot");
    const within = millis(`${name}: \`within\``, options.within, WITHIN_MAX);
    let { otherwise } = options;
    if (otherwise !== undefined) {
      if (!within) throw new Malformed(`${name}: \`otherwise\` needs \`within\``);
      otherwise = JSON.parse(written(`${name}: \`otherwise\``, otherwise, OTHERWISE_MAX));
    }
    this.add({ name, kind: "wait", pivot: flag(options.pivot), within_millis: within, otherwise });
  }

  addElsewhere(name: string): void {
    if (!this.declaration.version) {
      throw new Malformed(`${word("a step's name", name)} runs elsewhere, so the saga needs the option \`version\``);
    }
    this.add({ name, kind: "elsewhere" });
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
