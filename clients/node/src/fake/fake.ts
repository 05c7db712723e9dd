import { isDeepStrictEqual } from "node:util";
import type { Branch, Entry } from "../branches/branch";
import type { Fate, StandIn } from "../branches/fate";
import { around } from "../branches/scopes";
import { newId } from "../cluster/clock";
import { Cluster } from "../cluster/cluster";
import type { Exchange, Outcome } from "../cluster/exchange";
import type { Release, Signal } from "../cluster/protocol";
import { stepOf } from "../cluster/saga-data";
import { AlreadyDone, type Answer, Conflict, shown, Unknown } from "../common/errors";
import { faultOf } from "../common/parts";
import { substitute } from "../transaction/runner";
import type { State } from "../transaction/state";
import { Transaction } from "../transaction/transaction";
import { CONFLICT, refuse } from "./refusal";
import { deliver, drain, type OutboxRow } from "./relay";
import { FakeSagas } from "./sagas";

const MOMENTS = ["begin", "prepare", "commit", "answer"] as const;

/**
 * Where `Fake.fail` makes a transaction fail: `"begin"` before the work, `"prepare"` at a PREPARE, `"commit"`
 * before the decision, or `"answer"` after the commit.
 */
export type Moment = (typeof MOMENTS)[number];

/**
 * Takes the place of the cluster for all clients of this process, until `stop`. It plays feature level 9, and gets no
 * newer features, so write new tests with `TestServer`.
 *
 * A block keeps its connection until the transaction ends, so it needs no prepared transactions. A block on a mock gets
 * that mock, and so does a local step, which writes no marker.
 *
 * The workers of this process run sagas as with a cluster, but without pauses between attempts. A step without `attempts`
 * or `deadline` makes its saga stuck after 20 failures, and `wait` rejects for a stuck saga, so that no test hangs.
 * It ignores `atOnce` and `perSecond`.
 */
export class Fake {
  /** The committed transactions. */
  readonly committed: Transaction[] = [];
  /** The inputs of the started sagas, by `KIND/KEY`. */
  readonly started = new Map<string, unknown>();
  /**
   * The rows of the outbox that the fake has delivered. One that `outbox` writes to a mock is delivered at once, or else
   * when the transaction or the step around it commits. With `notBefore`, it waits for `advance` to reach that time.
   */
  readonly relayed: OutboxRow[] = [];
  /** In place of the table of `once`: by `CONSUMER ID`, the id of the committed transaction. */
  readonly received = new Map<string, string>();
  /** The fields that a part may have. Others are refused as misspelt, so add those of your own participants. */
  readonly fields = new Set(["prepared", "sql", "publish", "request", "operations"]);
  private readonly cluster = new FakeCluster(this);

  private constructor() {}

  /** Installs a new fake. */
  static start(): Fake {
    if (substitute.cluster) throw new Error("another fake is in use: call its `stop` first");
    const fake = new Fake();
    substitute.cluster = fake.cluster;
    return fake;
  }

  /** Lets the next transaction that reaches `moment` fail once. For `prepare`, `at` can name a participant. */
  fail(moment: Moment, error: Error, at?: string): void {
    if (!MOMENTS.includes(moment)) throw new TypeError(`${shown(moment)} is none of ${MOMENTS.join(", ")}`);
    this.cluster.failures.push({ moment, error, at });
  }

  /** Stands for the service that runs a step elsewhere. The step has this result, or refuses if that is a `Refused`. */
  elsewhere(kind: string, step: string, result?: unknown): void {
    this.cluster.sagas.elsewhere(kind, step, result);
  }

  /** The time that sagas see. It is the real time, plus what `advance` has added. */
  get now(): Date {
    return new Date(this.cluster.sagas.now);
  }

  /**
   * Lets so many milliseconds pass for sagas. The clock stops at each timer, until the running workers have done all
   * that is due. It also waits for attempts that are out, so do not await it in a step.
   */
  advance(millis: number): Promise<void> {
    if (arguments.length > 1) throw new TypeError("the fake's `advance` has no options: use `TestServer`");
    if (!Number.isFinite(millis) || millis < 0) throw new TypeError(`${shown(millis)} is no number of milliseconds`);
    return this.cluster.sagas.advance(Math.ceil(millis));
  }

  /**
   * Starts the saga of a schedule for the time `at`, which is `now` by default, and returns its key. The fake reads no
   * cron expression, so nothing else starts one.
   */
  fire(kind: string, schedule: string, at: Date | number = this.now): string {
    return this.cluster.sagas.fire(kind, schedule, Number(at));
  }

  /**
   * Delivers the committed rows of the outbox in `database`, and deletes them. That is any object that a client could
   * register. It starts and signals sagas, and only records messages. It rejects at a row that it cannot deliver.
   * A row with `notBefore` stays until `now` has reached that time.
   */
  relay(database: object): Promise<void> {
    return drain(this.cluster, database, this.cluster.sagas.now, (at, part) => this.cluster.deliver(at, part));
  }

  /** Removes the fake, and rolls back what a service has joined and nobody has committed. */
  async stop(): Promise<void> {
    if (substitute.cluster === this.cluster) substitute.cluster = undefined;
    for (const id of this.cluster.held.keys()) await this.cluster.abort(id);
  }
}

class FakeCluster extends Cluster implements StandIn {
  readonly standIn = this;
  readonly sagas: FakeSagas;
  readonly failures: { moment: Moment; error: Error; at?: string }[] = [];
  /** By transaction, the blocks that wait for its end. */
  readonly held = new Map<string, { entry: Entry; branch?: Branch }[]>();
  private readonly holders = new Map<string, Fate>();
  private readonly outcomes = new Map<string, Outcome>();
  /** By transaction, the sagas that it starts, the signals that arrive with it, and their checks at its commit. */
  private readonly bound = new Map<string, { starting: Set<string>; signals: Signal[]; checks: (() => void)[] }>();

  constructor(private readonly fake: Fake) {
    super({});
    this.sagas = new FakeSagas(fake.started);
  }

  claim({ once, state, participant }: Entry): void {
    if (!once) return;
    if (this.fake.received.has(once.join(" "))) throw new AlreadyDone(...once);
    const holder = this.holders.get(once.join(" "));
    if (holder && holder.phase !== "aborted" && !this.outcomes.has(holder.id)) {
      throw new Conflict(`${participant}: another transaction still works on the message ${once[1]}`);
    }
    this.holders.set(once.join(" "), state);
  }

  hold(entry: Entry, branch?: Branch): void {
    const { id } = entry.state;
    this.reach("prepare", id, entry.participant);
    this.checkOpen(id);
    this.held.set(id, [...(this.held.get(id) ?? []), { entry, branch }]);
  }

  async keepRow(at: string, part: string, notBefore = 0): Promise<void> {
    const run = () => this.deliver(at, part);
    const take = async () => (notBefore > this.sagas.now ? void this.sagas.alarms.push({ at: notBefore, run }) : run());
    const state = around() as State | undefined;
    if (state) new Transaction(state).onCommit(take);
    else await take();
  }

  async deliver(at: string, part: string): Promise<void> {
    this.fake.relayed.push(await deliver(this, at, part));
  }

  override async fetchId(): Promise<string> {
    this.reach("begin", "");
    return newId(Date.now());
  }

  override async isBack(): Promise<boolean> {
    return true;
  }

  override async commit(state: State): Promise<void> {
    const { id } = state;
    if (this.outcomes.get(id) === "committed") return;
    const transaction = new Transaction(state);
    const held = this.held.get(id) ?? [];
    const done = JSON.parse(stepOf(state.result ?? "null"));
    try {
      this.checkOpen(id);
      this.checkParts(transaction);
      for (const check of this.boundTo(id).checks) check();
      this.sagas.check(id, done);
      this.reach("commit", id);
      for (const { branch } of held) await branch?.commit();
    } catch (error) {
      await this.rollBack(id);
      throw error;
    }
    this.held.delete(id);
    this.outcomes.set(id, "committed");
    for (const { entry } of held) if (entry.once) this.fake.received.set(entry.once.join(" "), id);
    for (const { name, input } of state.starts) this.sagas.start(name, JSON.parse(input));
    for (const signal of this.boundTo(id).signals) this.sagas.signal(signal, true);
    this.bound.delete(id);
    if (!state.step?.isCall) this.fake.committed.push(transaction);
    if (state.step) this.sagas.commit(id, done);
    // The others get the outcome from `transact`.
    for (const { entry, branch } of held)
      if (entry.state.isForeign || !entry.isRegistered) await branch?.conclude(true);
    this.reach("answer", id);
  }

  override async abort(id: string, _participants?: readonly string[], release: Release = {}): Promise<Outcome> {
    if (this.outcomes.get(id) === "committed") return "committed";
    await this.rollBack(id);
    this.sagas.abort(id, release);
    return "aborted";
  }

  override async start(name: string, input: string, id: string | null): Promise<Answer> {
    const { started } = this.fake;
    if (started.has(name) && !isDeepStrictEqual(started.get(name), JSON.parse(input))) {
      refuse(`${name} was started with another input`, CONFLICT);
    }
    if (!id) this.sagas.start(name, JSON.parse(input));
    else if (!started.has(name)) this.boundTo(id).starting.add(name);
    return { transaction: id };
  }

  /** The commit delivers the signals of a transaction. */
  override async signal(signal: Signal, id: string | null): Promise<Answer> {
    if (id) {
      const { starting, signals, checks } = this.boundTo(id);
      checks.push(this.sagas.checkSignal(signal, starting));
      signals.push(signal);
    } else this.sagas.signal(signal);
    return {};
  }

  override ask(exchange: Exchange): Promise<Answer> {
    return this.sagas.ask(exchange);
  }

  private boundTo(id: string) {
    const bound = this.bound.get(id) ?? { starting: new Set<string>(), signals: [], checks: [] };
    this.bound.set(id, bound);
    return bound;
  }

  private async rollBack(id: string): Promise<void> {
    this.outcomes.set(id, "aborted");
    this.bound.delete(id);
    const held = this.held.get(id) ?? [];
    this.held.delete(id);
    for (const { branch } of held) await branch?.abandon();
  }

  private checkOpen(id: string): void {
    if (this.outcomes.has(id)) refuse(`transaction ${id} is ${this.outcomes.get(id)}`);
  }

  private checkParts({ id, parts }: Transaction): void {
    for (const name of this.held.get(id)?.map(({ entry }) => entry.participant) ?? []) {
      if (!parts[name]?.prepared)
        refuse(`work is prepared at ${name}, but add("${name}", { prepared: true }) is missing`);
    }
    for (const [participant, part] of Object.entries(parts)) {
      const fault = faultOf(part, this.fake.fields);
      if (fault) refuse(`${participant}: ${fault}`, { cause: { participant, word: "malformed" } });
    }
  }

  /** Fails if a test has asked for it. */
  private reach(now: Moment, id: string, participant?: string): void {
    const index = this.failures.findIndex(({ moment, at }) => moment === now && (!at || at === participant));
    if (index < 0) return;
    const [{ error }] = this.failures.splice(index, 1);
    throw error instanceof Unknown ? Object.assign(error, { id }) : error;
  }
}
