// How one saga of the fake moves, by the rules of docs/use/sagas.md and docs/use/saga-paths.md.

import { newId } from "../cluster/clock";
import type { Attempt, Release } from "../cluster/protocol";
import { DATA_MAX } from "../cluster/saga-data";
import type { Answer } from "../common/errors";
import type { ChildSaga, FailedAttempt, SagaDescription, SagaHistory } from "../sagas/description";
import type { Declaration, Declared } from "../sagas/plan";
import { Family, type Waited } from "./family";
import { type Addressee, isPlain, Mailbox } from "./mailbox";
import { Path, type Visit } from "./path";
import type { Plans } from "./plans";
import { bytesOf, CONFLICT, refuse } from "./refusal";
import { Tries } from "./tries";

const TOO_LATE = "the time limit has passed";

/** What a saga needs of the fake around it. */
export interface World {
  readonly now: number;
  has(name: string): boolean;
  add(name: string, input: unknown, parent: Course): Course;
}

/** The object `step` of a commit. */
export interface Done {
  result?: unknown;
  goto?: string;
  end?: boolean;
  after_millis?: number;
  at_millis?: number;
  children?: { name: string; input: unknown }[];
}

export class Course implements Addressee {
  /** The attempt that is out. `step` is as its worker has declared it. */
  attempt?: { id: string; worker: string; began: number; step: Declared };
  stuck?: string;
  cause?: string;
  hasEnded = false;
  readonly mailbox = new Mailbox();
  readonly started: number;
  private readonly depth: number;
  private readonly path = new Path();
  private readonly family: Family;
  private readonly failed: FailedAttempt[] = [];
  private plan?: Declaration;
  /** The visit that is done next. There is none after the last step. */
  private ahead?: Visit;
  private tries: Tries;
  private isUndoing = false;
  /** Whether its parent wants it undone. */
  private isRecalled = false;
  /** Whether a cancel gives up the step at which it is stuck. */
  private isFatal = false;
  /** The pauses that the fake has skipped. They count towards the time limit. */
  private skipped = 0;

  constructor(
    readonly name: string,
    readonly input: unknown,
    readonly plans: Plans,
    private readonly world: World,
    private readonly parent?: Course,
  ) {
    this.started = world.now;
    this.tries = new Tries(this.started);
    this.depth = parent ? parent.depth + 1 : 0;
    this.family = new Family(this.depth);
  }

  get steps(): Declared[] | undefined {
    return this.plan?.steps.map((step) => this.declared(step));
  }

  /** Its state, as its parent sees it. */
  get standing(): ChildSaga["state"] {
    if (this.hasEnded) return this.isUndoing ? "undone" : "done";
    return this.isThrough && !this.isRecalled ? "finished" : "running";
  }

  /** The result of its last step. */
  get result(): unknown {
    return this.path.last?.result ?? null;
  }

  /** Whether it has passed a step that is marked as one. */
  get hasPivot(): boolean {
    return this.path.isPastPivot;
  }

  private get visit(): Visit | undefined {
    return this.isUndoing ? this.path.last : this.ahead;
  }

  private get step(): Declared | undefined {
    const listed = this.plan?.steps.find(({ name }) => name === this.visit?.step);
    return listed && this.declared(listed);
  }

  private get isThrough(): boolean {
    return Boolean(this.plan && !this.ahead && !this.isUndoing);
  }

  private get isPastPivot(): boolean {
    return this.path.isPastPivot || (this.isThrough && !this.isRecalled);
  }

  /** Whether nothing will undo it any more, not even its parent. */
  private get isFinal(): boolean {
    return this.path.isPastPivot || (this.isThrough && !this.isRecalled && (this.parent?.isFinal ?? true));
  }

  private get limit(): number {
    const counts = !this.cause && !this.isPastPivot;
    return counts ? this.started + (this.plan?.within_millis ?? Infinity) - this.skipped : Infinity;
  }

  /** When the current wait runs out, or the current step begins. */
  private get until(): number {
    const { step, tries } = this;
    return tries.wake ?? (step?.kind === "wait" ? tries.entered + (step.within_millis ?? Infinity) : -Infinity);
  }

  /** Whether the saga can be undone without an answer of the current step. */
  private get mayGiveUp(): boolean {
    const { step } = this;
    const isLast = step?.name === this.plan?.steps.at(-1)?.name;
    return !this.isUndoing && !this.isPastPivot && !(step?.kind === "call" && (step.pivot || (isLast && !step.undo)));
  }

  /** Does all that needs no worker, and returns whether it has changed anything. */
  settle(): boolean {
    let hasMoved = false;
    this.findSignals();
    while (!this.attempt && !this.hasEnded && this.advance()) hasMoved = true;
    return hasMoved;
  }

  /** The next time at which it changes without a worker or a signal. */
  timerAfter(now: number): number {
    return Math.min(...[this.limit, this.until].filter((time) => time > now));
  }

  /** The step that is due, if a worker with this plan has its code. */
  dueIn({ steps }: Declaration): Declared | undefined {
    const { visit, isUndoing } = this;
    const step = steps.find(({ name }) => name === visit?.step);
    if (!visit || !step || this.attempt || this.stuck || /wait|elsewhere/.test(step.kind)) return undefined;
    if (isUndoing && !(step.undo && this.family.recall(visit) === true)) return undefined;
    return this.until <= this.world.now ? step : undefined;
  }

  claim(plan: Declaration & { worker: string; lease_millis: number }): Attempt | undefined {
    const { visit, tries, isUndoing: undo, input } = this;
    const [step, now] = [this.dueIn(plan), this.world.now];
    if (!visit || !step) return undefined;
    this.attempt = { id: newId(Date.now()), worker: plan.worker, began: now, step };
    tries.began ??= now;
    tries.isPostponed = false;
    return {
      ...structuredClone({ input, results: this.path.results(), progress: tries.progress }),
      id: this.attempt.id,
      saga: this.name,
      step: step.name,
      undo,
      key: undo ? visit.undoKey : visit.key,
      step_key: undo ? visit.key : undefined,
      given_up: visit.isGivenUp,
      failures: tries.failures,
      timeout_millis: tries.timeout(step),
      lease_millis: plan.lease_millis,
      visit: visit.number,
      now_millis: now,
      parent: this.parent?.name,
    };
  }

  /** Why the cluster would refuse the commit of the attempt that is out. */
  objection({ result, goto, children = [] }: Done): string | undefined {
    const { path, steps = [], attempt } = this;
    if (goto && !steps.some(({ name }) => name === goto)) return `the plan of ${this.name} has no step ${goto}`;
    if (result != null && bytesOf(this.input) + path.bytes(attempt?.step.name) + bytesOf(result) > DATA_MAX) {
      return `the input and the latest results of the steps have more than ${DATA_MAX} bytes`;
    }
    const taken = children.find(({ name }) => this.world.has(name));
    if (taken) return `its child ${taken.name} exists already`;
    const hasJoin = steps.some((step) => step.children || step.kind === "elsewhere");
    return children.length ? this.family.objection(children.length, path.isPastPivot, hasJoin) : undefined;
  }

  /** The current step or compensation is done. `isRested` says that a signal has ended it. */
  finish(done: Done, step = this.attempt?.step, isRested = false): void {
    const { visit, path, world, plan } = this;
    if (!step || !visit || !plan) return;
    const { now } = world;
    if (this.isUndoing) {
      path.note(visit, "undone", now);
      path.pass();
      return this.enter();
    }
    visit.result = done.result ?? null;
    path.isPastPivot ||= Boolean(step.pivot);
    path.add(visit, isRested ? Infinity : now - this.tries.entered, now);
    for (const { name, input } of done.children ?? []) this.family.adopt(world.add(name, input, this), visit);
    const following = plan.steps[plan.steps.findIndex(({ name }) => name === step.name) + 1];
    const next = done.end ? undefined : (done.goto ?? following?.name);
    this.ahead = next ? path.newVisit(next) : undefined;
    if (next && path.latest(next)) this.mailbox.plain.delete(next);
    this.enter(done.after_millis === undefined ? done.at_millis : now + done.after_millis);
  }

  /** The attempt has ended without a commit. */
  release({ step: how = {}, traceback }: Release): void {
    if (!this.attempt) return;
    const { tries, isUndoing: undo } = this;
    const { id, worker, began, step } = this.attempt;
    const [policy, now] = [undo ? {} : step, this.world.now];
    this.attempt = undefined;
    if (how.refused) return this.refuse(how.refused);
    if (how.later) {
      const wake = now + how.later.after_millis;
      tries.postpone(wake, how.later.progress);
      if (tries.isSpent(policy, wake)) this.giveUp(`${step.name} was given up: it was not ready by its deadline`);
      return;
    }
    const error = how.stuck ?? how.fatal ?? how.error ?? "the attempt was aborted";
    const pause = tries.fail(step, error);
    const which = { step: step.name, undo, number: tries.failures, worker, transaction: id };
    this.failed.push({ ...which, began_millis: began, ended_millis: now, error, traceback: traceback ?? null });
    if (how.stuck || how.fatal) [this.stuck, this.isFatal] = [error, !how.stuck];
    else if (tries.isSpent(policy, now)) this.giveUp(`${step.name} was given up: ${error}`);
    else [this.stuck, this.skipped] = [tries.futility(step.name, policy), this.skipped + pause];
  }

  heartbeat(progress: unknown): Answer {
    if (progress !== undefined) this.tries.progress = progress;
    const cause = this.cause ?? (this.limit <= this.world.now ? TOO_LATE : undefined);
    const timeout_millis = this.attempt && this.tries.granted(this.attempt.step);
    return { lost: false, timeout_millis, cancelled: (this.mayGiveUp && cause) || null };
  }

  isOver(signal: string, queues: boolean): boolean {
    const isPast = !queues && this.ahead?.step !== signal && Boolean(this.path.latest(signal));
    return this.isUndoing || this.isThrough || isPast;
  }

  cancel(): void {
    if (this.isPastPivot) refuse(`${this.name} has ${this.hasEnded ? "ended" : "passed its pivot"}`, CONFLICT);
    this.cause ??= "cancelled";
  }

  /** Its parent wants it undone. */
  recall(): void {
    if (this.hasEnded || this.path.isPastPivot) return;
    this.isRecalled = true;
    this.cause ??= `its parent ${this.parent?.name} has undone it`;
  }

  describe(): SagaDescription {
    const { name, input, failed, step, isUndoing: undo, hasEnded, path, mailbox } = this;
    const { cause = null, stuck = this.tries.obstacle ?? null } = this;
    const { failures, error = null, progress = null } = this.tries;
    const isWaiting = this.isThrough || step?.kind === "wait" || this.until > this.world.now;
    const open = undo ? "undoing" : !this.plan ? "starting" : isWaiting ? "waiting" : "running";
    return structuredClone({
      ...{ name, input, undo, cause, stuck, failures, error, progress, failed },
      state: hasEnded ? (undo ? "undone" : "done") : stuck ? "stuck" : open,
      step: step?.name ?? null,
      visit: this.visit?.number ?? null,
      version: this.plan?.version ?? null,
      worker: this.attempt?.worker ?? null,
      parent: this.parent?.name ?? null,
      finished: this.standing === "finished",
      results: path.results(),
      signals: Object.fromEntries(mailbox.plain),
      queued: mailbox.queued.map(({ name, value }) => ({ name, value })),
      children: this.family.describe(),
      timeline: path.timeline,
    });
  }

  /** At its end: the kind that gets its history, and the input for that. */
  history(): { kind?: string; input: SagaHistory } {
    const { name, input, cause = null, path } = this;
    const times = { started_millis: this.started, ended_millis: this.world.now };
    const [state, parent] = [this.isUndoing ? "undone" : "done", this.parent?.name ?? null] as const;
    const rest = { input, results: path.results(), timeline: path.timeline };
    const kind = this.plans.history() ?? this.plan?.history;
    return { kind, input: { name, state, cause, parent, ...times, ...rest } };
  }

  /** Makes one change, and returns whether it has. */
  private advance(): boolean {
    if (!this.plan && !this.isUndoing && this.takePlan()) return true;
    if (this.isPastPivot) this.cause = undefined;
    else if (this.limit <= this.world.now) this.cause = TOO_LATE;
    const { step, cause, tries } = this;
    if (this.stuck) {
      const isHalted = this.stuck === this.path.overrun;
      if (!cause || !(isHalted || (this.isFatal && this.mayGiveUp))) return false;
      this.stuck = undefined;
      if (isHalted) this.turn();
      else this.giveUp(cause);
    } else if (this.isUndoing) return this.goBack();
    else if (cause && !(step?.kind === "call" && tries.began !== undefined)) this.turn();
    else if (cause && tries.isPostponed && this.mayGiveUp) this.giveUp(cause);
    else if (!step) return (this.hasEnded = this.isFinal);
    else return this.goOn(step);
    return true;
  }

  private takePlan(): boolean {
    this.plan = this.plans.winner();
    if (!this.plan) return false;
    this.ahead = this.plan.steps[0] && this.path.newVisit(this.plan.steps[0].name);
    this.findSignals();
    this.mailbox.sort(this.steps ?? []);
    return true;
  }

  /** What the workers say about a step of its plan, with the signals that this saga knows. */
  private declared(listed: Declared): Declared {
    return { ...(this.plans.step(listed.name) ?? listed), signals: listed.signals };
  }

  /** Takes over those that were listed for its waits after it got its plan. */
  private findSignals(): void {
    const { plan } = this;
    if (!plan) return;
    const plain = plan.steps.filter((step) => step.kind === "wait" && isPlain(step));
    const isFree = (signal: string) => !plain.some(({ name }) => name === signal);
    plan.steps = plan.steps.map((step) => {
      const further = step.signals || step.kind === "elsewhere" ? this.plans.signals(step.name).filter(isFree) : [];
      return further.length ? { ...step, signals: [...new Set([...(step.signals ?? []), ...further])] } : step;
    });
  }

  private goOn(step: Declared): boolean {
    const { overrun } = this.path;
    if (overrun) return Boolean((this.stuck = overrun));
    const hasRunOut = this.until <= this.world.now;
    const signalled = step.kind === "wait" && !step.children ? this.mailbox.take(step) : undefined;
    const waited = signalled ?? this.waited(step, hasRunOut);
    this.tries.obstacle = waited && "obstacle" in waited ? waited.obstacle : undefined;
    if (!waited || "obstacle" in waited) return false;
    if ("result" in waited) this.finish(waited, step, Boolean(signalled));
    else if ("refused" in waited) this.refuse(waited.refused);
    else [this.stuck, this.isFatal] = [waited.stuck, true];
    return true;
  }

  /** How a step ends that needs neither a worker of the test nor a signal. */
  private waited(step: Declared, hasRunOut: boolean): Waited | undefined {
    if (step.kind === "elsewhere") return hasRunOut ? this.plans.elsewhere.get(step.name) : undefined;
    if (step.children) return this.family.join(step, hasRunOut);
    if (step.kind !== "wait" || !hasRunOut) return undefined;
    const { name, otherwise } = step;
    return otherwise === undefined ? { refused: `no signal ${name} came in time` } : { result: otherwise };
  }

  private goBack(): boolean {
    const { visit, step } = this;
    if (!visit) return (this.hasEnded = true);
    const recalled = this.family.recall(visit);
    if (typeof recalled === "string") this.stuck = recalled;
    else if (!recalled || step?.undo) return false;
    else this.path.pass();
    return true;
  }

  private refuse(why: string): void {
    if (this.isUndoing) this.stuck = `the compensation was refused: ${why}`;
    else if (this.isPastPivot) this.stuck = `refused after the pivot: ${why}`;
    else {
      if (this.ahead) this.path.note(this.ahead, "refused", this.world.now);
      this.turn(why);
    }
  }

  /** A call may have had its effect, so its own compensation runs first. */
  private giveUp(why: string): void {
    if (!this.mayGiveUp) return void (this.stuck = why);
    if (this.step?.kind !== "call" || !this.ahead) return this.refuse(why);
    const progress = this.step.undo ? this.tries.progress : undefined;
    this.path.add({ ...this.ahead, isGivenUp: true }, 0, this.world.now);
    this.turn(why);
    this.tries.progress = progress;
  }

  private turn(cause?: string): void {
    this.cause ??= cause;
    this.isUndoing = true;
    this.enter();
  }

  private enter(wake?: number): void {
    this.tries = new Tries(this.world.now, wake);
    this.attempt = undefined;
    this.isFatal = false;
  }
}
