// How a worker runs its attempts, and stops.

import type { Cluster } from "../cluster/cluster.js";
import type { Attempt } from "../cluster/protocol.js";
import { inTrace } from "../cluster/trace.js";
import { Turns } from "../cluster/turns.js";
import { checkedId, finished } from "../common/checks.js";
import { Refused, shown, Unavailable } from "../common/errors.js";
import { Backoff, ignore, Seldom } from "../common/waiting.js";
import { registeredSource } from "../drivers/sources.js";
import { runAttempt } from "../transaction/attempt.js";
import type { Registry } from "../transaction/holdings.js";
import { type Fixture, fixtureOf, type Runner } from "../transaction/runner.js";
import { State } from "../transaction/state.js";
import type { Transaction } from "../transaction/transaction.js";
import { Abandoned } from "./abandoned.js";
import { Choice } from "./choice.js";
import { Claimant, Claims } from "./claims.js";
import { contextOf } from "./context.js";
import { Job, type Slot } from "./job.js";
import { Later } from "./later.js";
import { Leases } from "./leases.js";
import { LocalAttempt } from "./local.js";
import type { Plan } from "./plan.js";
import { isDeliberate, resultIn, traceback } from "./release.js";
import { Run } from "./run.js";
import { Sweeper } from "./sweeper.js";

const SLOW_MAX = 1000;
const PAUSE_MAX = 500;

/** The options of a worker. */
export interface WorkOptions {
  /** How many steps run at once. Default: 8. */
  concurrency?: number;
  /** Stops the worker. `work` resolves when the running attempts have ended. */
  signal?: AbortSignal;
  /** The name that operators see beside each attempt, of up to 128 bytes. Default: the host name and the process id. */
  worker?: string;
  /** If the worker is silent for so many milliseconds, others get its steps. Default: 2,000. From 500 to 5 minutes. */
  lease?: number;
}

export class Worker {
  private readonly cluster: Cluster;
  /** It keeps this after the server has stopped, so that a late attempt cannot really commit. */
  private readonly fixture?: Fixture;
  private readonly concurrency: number;
  private readonly signal?: AbortSignal;
  private readonly claims: Claims;
  private readonly leases: Leases;
  private readonly abandoned: Abandoned;
  private readonly sweeper = new Sweeper();
  private readonly warnings = new Seldom();
  private refusal?: unknown;
  /** The keys of the steps whose PREPAREs were too slow for prompt work. */
  private readonly slow = new Set<string>();
  /** For the code of each step, the databases whose pools have run dry under it. */
  private readonly reserved = new Map<unknown, readonly string[]>();

  constructor(
    private readonly runner: Runner,
    private readonly kind: string,
    private readonly plan: Plan,
    options: WorkOptions,
  ) {
    const { concurrency = 8, signal } = options;
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new TypeError(`concurrency is an integer above 0: ${shown(concurrency)}`);
    }
    const { cluster } = runner;
    [this.cluster, this.fixture] = [cluster, fixtureOf(cluster)];
    [this.concurrency, this.signal] = [concurrency, signal];
    this.claims = new Claims(cluster, kind, plan.declaration, options, () => this.writesMarkers());
    this.leases = new Leases(cluster, kind, this.claims.lease);
    this.abandoned = new Abandoned(cluster, kind, concurrency);
  }

  async run(): Promise<void> {
    await this.keepLeases();
    await Promise.all(Array.from({ length: this.concurrency }, () => this.serve()));
    this.leases.close();
    await this.sweeper.stop();
    if (this.refusal) throw this.refusal;
  }

  private async keepLeases(): Promise<void> {
    try {
      await this.leases.keep((error) => (this.refusal = error));
    } catch (error) {
      this.claims.lengthenLease();
      this.cluster.warn(`the worker for ${this.kind} has no thread for its leases, so their default is 5 minutes: ${shown(error)}`);
    }
  }

  private get isStopped(): boolean {
    return Boolean(this.signal?.aborted || this.refusal);
  }

  private get registry(): Registry {
    return this.fixture?.registry(this.runner.databases) ?? this.runner.databases;
  }

  /** The steps inside a test's transaction need no marker. */
  private needsMarker(database: string | undefined, registry: Registry): boolean {
    return database !== undefined && !registeredSource(registry[database]).enclose;
  }

  private writesMarkers(): boolean {
    const { registry } = this;
    return [...this.plan.code.values()].some(({ database }) => this.needsMarker(database, registry));
  }

  /** One slot. */
  private async serve(): Promise<void> {
    const jobs: Job[] = [];
    const claimant = new Claimant(this.claims, (attempt) => jobs.push(this.accept(attempt, slot)));
    const slot: Slot = {
      isStopping: () => this.isStopped,
      next: () => (this.isStopped || this.abandoned.isFull ? undefined : claimant.next()),
      follow: (attempt, run) => {
        jobs.unshift(this.jobFor(attempt, slot, run));
        return jobs[0];
      },
    };
    for (let backoff: Backoff | undefined; ;) {
      const { isStopped } = this;
      if (isStopped && !jobs.length) await claimant.answered();
      const job = jobs.shift();
      if (isStopped && !job) return;
      try {
        if (job) {
          const ended = inTrace(job.attempt.traceparent, () => this.perform(job)).finally(() => this.forget(job));
          this.fixture?.follow(job.state, ended);
          await ended;
        } else if (this.abandoned.isFull) await new Backoff(PAUSE_MAX).pause(this.signal).catch(ignore);
        else await claimant.claim();
        backoff = undefined;
      } catch (error) {
        this.note(error);
        await (backoff ??= new Backoff(50, PAUSE_MAX)).pause(this.signal).catch(ignore);
      }
    }
  }

  private note(error: unknown): void {
    if (!this.claims.wasAccepted && !(error instanceof Unavailable)) this.refusal = error;
    else if (this.warnings.isDue()) this.cluster.warn(`the worker for ${this.kind} retries its claim: ${shown(error)}`);
  }

  private accept(attempt: Attempt, slot: Slot): Job {
    const { cluster, leases } = this;
    attempt.id = checkedId(attempt.id);
    if (attempt.lease_millis) leases.add(attempt.id, () => job.lose());
    const run = attempt.local?.ahead?.length ? new Run(cluster, attempt, (report) => leases.watch(report)) : undefined;
    const job = this.jobFor(attempt, slot, run);
    return job;
  }

  private jobFor(attempt: Attempt, slot: Slot, run?: Run): Job {
    const state = new State(this.cluster, attempt.id);
    return new Job(state, attempt, this.plan.code.get(attempt.step), slot, run);
  }

  private forget(job: Job): void {
    job.end();
    if (!job.follower) this.leases.delete(job.state.id);
  }

  private async perform(job: Job): Promise<void> {
    const { attempt, state, expiry, code, heartbeats } = job;
    const { registry } = this;
    const what = `${attempt.saga}: ${attempt.undo ? "the compensation of " : ""}${attempt.step}`;
    const run = attempt.undo ? code?.undo : code?.run;
    if (!code || !run) throw new Error(`${what} is not declared`);
    const turns = new Turns(this.cluster, `${this.kind}/${attempt.step}`);
    if (turns.isDue()) await job.takeTurn(turns, this.signal);
    if (this.leases.mayHaveLapsed) await this.leases.verify(state.id, expiry);
    const { database, isolation } = code;
    state.isPrompt = !this.slow.has(attempt.key) && !attempt.failures;
    state.holdings.reserved = this.reserved.get(run) ?? [];
    state.holdings.isRetried = true;
    const choice = new Choice(state, attempt, this.plan.declaration.steps);
    let running: Promise<unknown> | undefined;
    const call = async (...args: unknown[]) => {
      running = finished(() => Reflect.apply(run, undefined, args), undefined);
      const result = await running.finally(() => (running = undefined));
      job.hasReturned = true;
      return choice.close(resultIn(job, this.plan.declaration.steps, result));
    };
    const work = (transaction: Transaction): Promise<string> => {
      expiry.throwIfAborted();
      // Only a step without a marker gets here when the cluster wants it closed.
      if (typeof attempt.local?.close === "string") throw new Refused(attempt.local.close);
      this.abandoned.checkRoom(attempt.key);
      turns.checkStep();
      const step = Object.assign(transaction, contextOf(attempt, choice, heartbeats));
      return database ? transaction.at(database, (handle) => call(step, handle), { isolation }) : call(step);
    };
    try {
      if (this.needsMarker(database, registry)) await new LocalAttempt(job, registry).run(work, this.sweeper);
      else await runAttempt(state, registry, async (transaction) => (state.result = await work(transaction)));
    } catch (error) {
      const entered = state.blockedAt(error);
      if (entered) turns.noteBlocked(entered, Object.keys(registry));
      const reserved = state.holdings.toReserve();
      if (reserved !== state.holdings.reserved) this.reserved.set(run, reserved);
      if (this.slow.size >= SLOW_MAX) this.slow.clear();
      if (state.wasTooSlow) this.slow.add(attempt.key);
      const isMeant = error instanceof Later || isDeliberate(error) || heartbeats.isRecalled || heartbeats.isHandedBack;
      if (!isMeant) this.cluster.warn(`${what} is ${state.phase}: ${traceback(error)}`);
    }
    if (running) this.abandoned.add(attempt.key, what, running);
  }
}
