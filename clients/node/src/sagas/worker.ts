// How a worker runs its attempts, and stops.

import { attempt } from "../attempt";
import { checkedId, finished } from "../checks";
import type { Triumvir } from "../client";
import type { Cluster, Log } from "../cluster/cluster";
import { shown, Unavailable } from "../errors";
import type { Registry } from "../holdings";
import { State } from "../state";
import type { Transaction } from "../transaction";
import { Backoff, ignore, Seldom } from "../waiting";
import { Abandoned } from "./abandoned";
import { Choice } from "./choice";
import { type Claim, Claimant, Claims } from "./claims";
import { contextOf } from "./context";
import { needsLevel } from "./data";
import { type Deadline, Heartbeats } from "./heartbeats";
import { Later } from "./later";
import { Leases } from "./leases";
import { LocalAttempt } from "./local";
import type { Plan } from "./plan";
import { isDeliberate, resultIn, traceback } from "./release";
import { Sweeper } from "./sweeper";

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

/** An attempt that the worker has got. Its time and its lease run from then on. */
interface Job extends Deadline {
  claim: Claim;
  state: State;
  /** Aborts when its time has passed, or it is lost. */
  expiry: AbortSignal;
  timer?: NodeJS.Timeout;
}

export class Worker {
  private readonly cluster: Cluster;
  private readonly registry: Registry;
  private readonly log: Log;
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
    { cluster, registry, own: log }: Triumvir,
    private readonly kind: string,
    private readonly plan: Plan,
    options: WorkOptions,
  ) {
    const { concurrency = 8, signal } = options;
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new TypeError(`concurrency is an integer above 0: ${shown(concurrency)}`);
    }
    [this.cluster, this.registry, this.log] = [cluster, registry, log];
    [this.concurrency, this.signal] = [concurrency, signal];
    this.claims = new Claims(cluster, log, kind, plan.declaration, options);
    this.leases = new Leases(cluster, kind, this.claims.lease);
    this.abandoned = new Abandoned(log, kind, concurrency);
  }

  async run(): Promise<void> {
    if (!this.cluster.standIn) await this.keepLeases();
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
      this.log.warn(`the worker for ${this.kind} has no thread for its leases, so their default is 5 minutes: ${shown(error)}`);
    }
  }

  private get isStopped(): boolean {
    return Boolean(this.signal?.aborted || this.refusal);
  }

  /** One slot. */
  private async serve(): Promise<void> {
    const jobs: Job[] = [];
    const claimant: Claimant = new Claimant(this.claims, (claim) => jobs.push(this.accept(claim, claimant)));
    for (let backoff: Backoff | undefined; ;) {
      const { isStopped } = this;
      if (isStopped && !jobs.length) await claimant.answered();
      const job = jobs.shift();
      if (isStopped && !job) return;
      try {
        if (job) await this.perform(job).finally(() => this.forget(job));
        else if (this.abandoned.isFull) await new Backoff(PAUSE_MAX).pause(this.signal).catch(ignore);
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
    else if (this.warnings.isDue()) this.log.warn(`the worker for ${this.kind} retries its claim: ${shown(error)}`);
  }

  private accept(claim: Claim, claimant: Claimant): Job {
    const state = new State(this.cluster, checkedId(claim.id));
    const { kind, database } = this.plan.code.get(claim.step) ?? {};
    const [millis, isLeased] = [Number(claim.timeout_millis), Boolean(claim.lease_millis)];
    const next = () => (isLeased && !this.isStopped && !this.abandoned.isFull ? claimant.next() : undefined);
    const { failures, visit } = claim;
    state.step = { millis, isCall: kind === "call", database, isLeased, failures, visit, next };
    state.mayBeBound = true;
    const expiry = new AbortController();
    const expire = (why: string) => {
      const reason = new Error(why);
      state.cancel(reason);
      expiry.abort(reason);
    };
    const job: Job = {
      claim,
      state,
      expiry: expiry.signal,
      extend(time) {
        clearTimeout(job.timer);
        job.timer = setTimeout(expire, time, "the attempt's time has passed");
      },
      lose: () => state.phase === "open" && expire("the cluster has taken the attempt back"),
    };
    job.extend(millis);
    if (isLeased) this.leases.add(state.id, job.lose);
    return job;
  }

  private forget({ state, timer }: Job): void {
    clearTimeout(timer);
    this.leases.delete(state.id);
  }

  private async perform(job: Job): Promise<void> {
    const { claim, state, expiry } = job;
    const what = `${claim.saga}: ${claim.undo ? "the compensation of " : ""}${claim.step}`;
    const code = this.plan.code.get(claim.step);
    const run = claim.undo ? code?.undo : code?.run;
    if (!code || !run) throw new Error(`${what} is not declared`);
    if (this.leases.mayHaveLapsed) await this.leases.verify(state.id, expiry);
    const { database, isolation } = code;
    state.isPrompt = !this.slow.has(claim.key) && !claim.failures;
    state.holdings.reserved = this.reserved.get(run) ?? [];
    state.holdings.isRetried = true;
    const choice = new Choice(state, claim, this.plan.declaration.steps);
    const heartbeats = new Heartbeats(state, claim, job, () => this.isStopped);
    if (state.step?.isCall) state.step.beforeAbort = () => heartbeats.flush();
    let running: Promise<unknown> | undefined;
    const call = async (...args: unknown[]) => {
      running = finished(() => Reflect.apply(run, undefined, args), undefined);
      return choice.close(resultIn(claim, await running.finally(() => (running = undefined))));
    };
    const work = (transaction: Transaction): Promise<string> => {
      expiry.throwIfAborted();
      this.abandoned.checkRoom(claim.key);
      const step = Object.assign(transaction, contextOf(claim, choice, heartbeats));
      return database ? transaction.at(database, (handle) => call(step, handle), { isolation }) : call(step);
    };
    try {
      // The fake's steps need no marker.
      if (database && !this.cluster.standIn) {
        await new LocalAttempt(state, this.registry, claim, expiry).run(work, this.sweeper);
      } else await attempt(state, this.registry, async (transaction) => (state.result = await work(transaction)));
    } catch (error) {
      const reserved = state.holdings.toReserve();
      if (reserved !== state.holdings.reserved) this.reserved.set(run, reserved);
      if (this.slow.size >= SLOW_MAX) this.slow.clear();
      if (state.wasTooSlow) this.slow.add(claim.key);
      if (error instanceof Later) {
        if (!claim.visit) this.log.warn(`${what} is ${state.phase}: ${needsLevel("`Later`")}`);
      } else if (!isDeliberate(error) && !state.isRecalled && !state.step?.isHandedBack) {
        this.log.warn(`${what} is ${state.phase}: ${traceback(error)}`);
      }
    }
    if (running) this.abandoned.add(claim.key, what, running);
  }
}
