import { checkFunction, checkOptions } from "../checks";
import type { Triumvir } from "../client";
import { outside } from "../context";
import type { Databases } from "../drivers/handles";
import { Malformed } from "../errors";
import type { State } from "../state";
import type { Transaction } from "../transaction";
import type { Abortable } from "../waiting";
import { millis, type SagaKey, sagaName, word, written } from "./data";
import { SagaHandle } from "./handle";
import { type Call, type Code, type Step, Worker, type WorkOptions } from "./worker";

const STEPS_MAX = 32;
const OTHERWISE_MAX = 256;
const TIMEOUT_MAX = 5 * 60_000;
const WITHIN_MAX = 36_500 * 86_400_000;

/** The options of a step or a call. */
export interface StepOptions<A> {
  /** The compensation. It is a transaction for a step and a call for a call, and runs only if this step was done. */
  undo?: (attempt: A) => unknown;
  /** Once this step is done, the saga is never undone. */
  pivot?: boolean;
  /** New sagas do not get this step. Those that have it still run it. */
  retired?: boolean;
  /** How many milliseconds a first attempt may take. Default: 10 seconds. At most 5 minutes. */
  timeout?: number;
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

/** A step, as in a claim. */
type Declared = { name: string; retired: boolean } & Record<string, unknown>;

/**
 * A kind of sagas, which `Triumvir.saga` returns. Only workers need to declare its steps. Inputs, results and signals
 * are JSON. The key of a saga (`SagaKey`) is a string, an integer or a `bigint`.
 */
export class Saga<Input = unknown, D = Databases> {
  private readonly steps: Declared[] = [];
  private readonly code = new Map<string, Code>();
  private readonly within?: number;
  private isSealed = false;

  constructor(
    private readonly client: Triumvir,
    /** The name of the kind, such as `order`. */
    readonly kind: string,
    within?: number,
  ) {
    word("a saga's kind", kind);
    this.within = millis("a saga's `within`", within, WITHIN_MAX);
  }

  /** Appends a transaction that commits exactly once. Later steps get what `run` returns. */
  step(name: string, run: (step: Step<Input, D>) => unknown, options: StepOptions<Step<Input, D>> = {}): this {
    return this.addWork("step", name, run, options);
  }

  /** Appends a request to an ordinary API. It runs at least once, always with the same `key`. */
  call(name: string, run: (call: Call<Input>) => unknown, options: StepOptions<Call<Input>> = {}): this {
    return this.addWork("call", name, run, options);
  }

  /** Appends a wait for the signal `name`. */
  wait(name: string, options: WaitOptions = {}): this {
    checkOptions(options, "within", "otherwise", "pivot");
    const within = millis(`${name}: \`within\``, options.within, WITHIN_MAX);
    let { otherwise } = options;
    if (otherwise !== undefined) {
      if (!within) throw new Malformed(`${name}: \`otherwise\` needs \`within\``);
      otherwise = JSON.parse(written(`${name}: \`otherwise\``, otherwise, OTHERWISE_MAX));
    }
    this.add({ name, kind: "wait", pivot: !!options.pivot, retired: false, within_millis: within, otherwise });
    return this;
  }

  /**
   * Starts a saga, or finds the one with this key and input. With the option `transaction`, the saga starts if and
   * only if that transaction commits.
   */
  start(key: SagaKey, input?: Input, options: Abortable & { transaction?: Transaction } = {}): Promise<SagaHandle> {
    const checked = () => {
      checkOptions(options, "signal", "transaction");
      return { name: sagaName(this.kind, key), input: written("the input", input) };
    };
    const startIn = async (state?: State) => {
      if (state) {
        state.require(`the start of ${this.kind}`, () => {
          state.checkOwn("start");
          state.starts.push(checked());
          state.additions++;
        });
      } else {
        const { name, input } = checked();
        await this.client.cluster.start(name, input, null, options.signal);
      }
      return this.handle(key);
    };
    return this.client.withOuter(options?.transaction ?? undefined, startIn);
  }

  /** Returns the handle of an existing saga. It sends no request. */
  handle(key: SagaKey): SagaHandle {
    return new SagaHandle(this.client, sagaName(this.kind, key));
  }

  /**
   * Runs steps until `signal` aborts, through any outage or error. Rejects if the cluster does not accept the worker.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    checkOptions(options, "concurrency", "signal");
    if (!this.steps.length) throw new Malformed(`the saga ${this.kind} has no steps: declare them first`);
    this.isSealed = true;
    const plan = JSON.stringify({ steps: this.steps, within_millis: this.within });
    await outside(() => new Worker(this.client.cluster, this.client.registry, this.kind, plan, this.code).run(options));
  }

  private addWork<A>(kind: string, name: string, run: (attempt: A) => unknown, options: StepOptions<A>): this {
    checkOptions(options, "undo", "pivot", "retired", "timeout");
    const { undo, pivot, retired } = options;
    checkFunction(run);
    if (undo !== undefined) checkFunction(undo);
    const timeout = millis(`${name}: \`timeout\``, options.timeout, TIMEOUT_MAX);
    this.add({ name, kind, undo: !!undo, pivot: !!pivot, retired: !!retired, timeout_millis: timeout });
    this.code.set(name, { isCall: kind === "call", run, undo } as Code);
    return this;
  }

  private add(step: Declared): void {
    word("a step's name", step.name);
    if (this.isSealed) throw new Malformed(`a worker has begun without ${step.name}: declare all steps first`);
    if (this.steps.some(({ name }) => name === step.name)) throw new Malformed(`two steps are named ${step.name}`);
    if (this.steps.filter(({ retired }) => retired === step.retired).length >= STEPS_MAX) {
      throw new Malformed(`a saga has at most ${STEPS_MAX} steps`);
    }
    this.steps.push(step);
  }
}
