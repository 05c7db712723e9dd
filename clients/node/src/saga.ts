import { noteStart } from "./branches/scopes.js";
import type { Triumvir } from "./client.js";
import { type SagaKey, sagaName, word, written } from "./cluster/saga-data.js";
import { checkName, checkOptions } from "./common/checks.js";
import { outside } from "./common/context.js";
import { Malformed } from "./common/errors.js";
import type { Abortable } from "./common/waiting.js";
import type { Databases, HandleOf } from "./drivers/handles.js";
import { registeredSource } from "./drivers/sources.js";
import { SagaHandle } from "./handle.js";
import type { CallAttempt, StepAttempt } from "./sagas/context.js";
import type { SagaDescription } from "./sagas/description.js";
import { find, type FindOptions } from "./sagas/find.js";
import {
  type Code,
  type JoinOptions,
  type LocalOptions,
  Plan,
  type SagaOptions,
  type StepOptions,
  type WaitOptions,
} from "./sagas/plan.js";
import { type Schedule, type ScheduleOptions, Schedules } from "./sagas/schedules.js";
import { drawnId, refusedAtOnce, signalFields, signalIn, type SignalOrStartOptions } from "./sagas/signals.js";
import type { TypedSaga } from "./sagas/typed.js";
import { Worker, type WorkOptions } from "./sagas/worker.js";
import { checkIsolation } from "./transaction/blocks.js";
import type { State } from "./transaction/state.js";
import type { Transaction } from "./transaction/transaction.js";

/**
 * A kind of sagas, which `Triumvir.saga` returns. Only workers need to declare its steps. Inputs, results and signals
 * are JSON. The key of a saga (`SagaKey`) is a string, an integer or a `bigint`.
 */
export class Saga<Input = unknown, D = Databases> {
  private readonly plan: Plan;

  constructor(
    private readonly client: Triumvir,
    /** The name of the kind, such as `order`. */
    readonly kind: string,
    options: SagaOptions,
  ) {
    word("a saga's kind", kind);
    this.plan = new Plan(options);
  }

  /**
   * Returns this saga with a type that checks the names and results of the steps that you chain to it. `Given` has the
   * types that cannot be inferred, by name: those of signals, and of the results of joins, of steps elsewhere, and of
   * steps that `goTo` or `resultOf` names before they are declared.
   */
  typed<I = Input, Given = object>(): TypedSaga<I, Given, D> {
    return this as unknown as TypedSaga<I, Given, D>;
  }

  /** Appends a transaction that commits exactly once. Later steps get what `run` returns. */
  step(
    name: string,
    run: (step: StepAttempt<Input, D>) => unknown,
    options: StepOptions<StepAttempt<Input, D>> = {},
  ): this {
    this.plan.addWork(name, { kind: "step", run } as Code, options);
    return this;
  }

  /**
   * Appends an ordinary transaction in one registered database, which commits exactly once, and needs no PREPARE. `run`
   * also gets the handle that a block at `database` gets.
   */
  local<N extends keyof D & string>(
    name: string,
    database: N,
    run: (step: StepAttempt<Input, D>, handle: HandleOf<D[N]>) => unknown,
    options: LocalOptions<StepAttempt<Input, D>, HandleOf<D[N]>> = {},
  ): this {
    checkName(database);
    checkIsolation(options?.isolation);
    this.plan.addWork(name, { kind: "local", run, database } as Code, options);
    return this;
  }

  /** Appends a request to an ordinary API. It runs at least once, always with the same `key`. */
  call(name: string, run: (call: CallAttempt<Input>) => unknown, options: StepOptions<CallAttempt<Input>> = {}): this {
    this.plan.addWork(name, { kind: "call", run } as Code, options);
    return this;
  }

  /** Appends a wait for the signal `name`, or for the first of its `signals`. */
  wait(name: string, options: WaitOptions = {}): this {
    this.plan.addWait(name, options);
    return this;
  }

  /** Appends a wait for all children that no earlier join has waited for. Its result is the array of their results. */
  join(name: string, options: JoinOptions = {}): this {
    this.plan.addJoin(name, options);
    return this;
  }

  /** Appends a step that another service declares and runs. The saga needs the option `version`. */
  elsewhere(name: string, ...none: []): this {
    if (none.length) throw new TypeError("a step elsewhere has no options: the service that runs it declares them");
    this.plan.addElsewhere(name);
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
          state.checkNotLocal("start a saga");
          state.starts.push(checked());
          state.additions++;
          noteStart(state);
        });
      } else {
        const { name, input } = checked();
        await this.client.cluster.start(name, input, null, options.signal);
      }
      return this.handle(key);
    };
    return this.client.runner.withOuter(options?.transaction ?? undefined, startIn);
  }

  /**
   * Starts the saga unless it exists, whatever its input is, and sends it a signal. Both happen at once, unless you pass
   * the option `transaction`. Inside a transaction, the call is refused without that option.
   */
  signalOrStart(
    key: SagaKey,
    name: string,
    value?: unknown,
    options: SignalOrStartOptions<Input> = {},
  ): Promise<SagaHandle> {
    const checked = () => {
      checkOptions(options, "signal", "id", "transaction", "input");
      return { saga: sagaName(this.kind, key), fields: signalFields(name, value, drawnId(options.id), options) };
    };
    const transaction = options?.transaction;
    const send = async () => {
      if (transaction) await signalIn(this.client.runner, transaction, checked);
      else await this.client.cluster.signal(checked(), null, options.signal);
      return this.handle(key);
    };
    if (!transaction) return refusedAtOnce("signal") ?? send();
    return transaction.state?.reported(send()) ?? send();
  }

  /**
   * Lets the cluster start one saga for each time of `cron`, which has five fields, or six with the second first. To
   * declare the same schedule again changes nothing, and a pause stays.
   */
  schedule(name: string, cron: string, options: ScheduleOptions<Input> = {}): Promise<Schedule> {
    return new Schedules(this.client.cluster, this.kind).put(name, cron, options);
  }

  /** Keeps a schedule from starting sagas. Those that it has started go on. */
  pauseSchedule(name: string, options: Abortable = {}): Promise<Schedule> {
    return new Schedules(this.client.cluster, this.kind).setPaused(name, true, options);
  }

  /** Ends a pause. The times that have passed meanwhile are left out. */
  resumeSchedule(name: string, options: Abortable = {}): Promise<Schedule> {
    return new Schedules(this.client.cluster, this.kind).setPaused(name, false, options);
  }

  /** Removes a schedule, if it exists. The sagas that it has started go on. */
  unschedule(name: string, options: Abortable = {}): Promise<void> {
    return new Schedules(this.client.cluster, this.kind).delete(name, options);
  }

  /** Returns the schedules of this kind. */
  schedules(options: Abortable = {}): Promise<Schedule[]> {
    return new Schedules(this.client.cluster, this.kind).list(options);
  }

  /**
   * Returns one page of the sagas of this kind, newest first, including those that have ended. After the last page, it
   * returns none.
   */
  find(options: FindOptions = {}): Promise<SagaDescription[]> {
    return find(this.client.cluster, this.kind, options);
  }

  /** Returns the handle of an existing saga. It sends no request. */
  handle(key: SagaKey): SagaHandle {
    return new SagaHandle(this.client, sagaName(this.kind, key));
  }

  /**
   * Runs steps until `signal` aborts, through any outage or error. Rejects if the cluster does not accept the worker.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    checkOptions(options, "concurrency", "signal", "worker", "lease");
    const { kind, plan } = this;
    const { registry } = this.client.runner;
    if (!plan.declaration.steps.length) throw new Malformed(`the saga ${kind} has no steps: declare them first`);
    for (const [name, { database }] of plan.code) {
      if (!database) continue;
      if (!Object.hasOwn(registry, database)) {
        throw new TypeError(`${name}: ${database} is not registered: add it to the option \`databases\` of the client`);
      }
      // It throws for an object of an unknown library.
      registeredSource(registry[database]);
    }
    plan.isSealed = true;
    const { runner } = this.client;
    runner.workers.add(options);
    await outside(async () => new Worker(runner, kind, plan, options).run()).finally(() => runner.workers.delete(options));
  }
}
