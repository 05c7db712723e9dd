// Answers the requests of workers and handles in place of a cluster.

import { randomUUID } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import type { Exchange } from "../cluster/exchange";
import type { Release, Signal } from "../cluster/protocol";
import { keyOf, word, written } from "../cluster/saga-data";
import { type Answer, Conflict, Refused } from "../common/errors";
import { document } from "../common/values";
import { onAbort } from "../common/waiting";
import { Course, type Done, type World } from "./course";
import { type Letter, mayHaveSuccessor } from "./mailbox";
import { Plans } from "./plans";
import { refuse, UNKNOWN_SAGA } from "./refusal";
import { Timetable } from "./timetable";

// Every so many milliseconds, a request that waits looks whether a timer has run out.
const POLL = 20;
const UNRELATED = "new sagas wait, because no worker's plan has all steps of the others";

export class FakeSagas implements World {
  private readonly all = new Map<string, Course>();
  private readonly open = new Set<Course>();
  /** The sagas that the end of another has started. */
  private readonly histories = new WeakSet<Course>();
  private readonly kinds = new Map<string, Plans>();
  private readonly timetable = new Timetable();
  private readonly waiting = new Set<() => void>();
  /** By how many milliseconds the clock is ahead of the real one, and by how many it is to be. */
  private offset = 0;
  private goal = 0;
  /** When the sagas were last settled, unless something has changed since. */
  private settled?: number;
  /** What `advance` does at a later time: the delivery of the rows that a mock's outbox has got with `notBefore`. */
  readonly alarms: { at: number; run: () => Promise<void> }[] = [];

  constructor(private readonly started: Map<string, unknown>) {}

  get now(): number {
    return Date.now() + this.offset;
  }

  has(name: string): boolean {
    return this.all.has(name);
  }

  add(name: string, input: unknown, parent?: Course): Course {
    return this.keep(this.create(name, input, parent));
  }

  /** Does nothing if the saga exists. */
  start(name: string, input: unknown): void {
    if (!this.has(name)) this.add(name, input);
    this.changed();
  }

  /** Makes the saga stuck, and refuses, if the attempt `id` cannot commit like this. */
  check(id: string, done: Done): void {
    const saga = this.attempted(id);
    const fatal = saga?.objection(done);
    if (!fatal) return;
    this.abort(id, { step: { fatal } });
    refuse(fatal);
  }

  commit(id: string, done: Done): void {
    this.attempted(id)?.finish(done);
    this.changed();
  }

  abort(id: string, release: Release): void {
    this.attempted(id)?.release(release);
    this.changed();
  }

  /**
   * Refuses a signal of a transaction that could not arrive now. The transaction starts the sagas in `starting`.
   * Returns the check that its commit makes.
   */
  checkSignal({ saga: name, fields }: Signal, starting: Set<string>): () => void {
    const letter: Letter = JSON.parse(document(fields));
    const saga = starting.has(name) ? this.create(name, null) : this.addressee(name, letter);
    saga.mailbox.check(letter, saga);
    if (saga !== this.all.get(name)) starting.add(name);
    return () => {
      this.settle();
      try {
        saga.mailbox.check(letter, saga, true);
      } catch {
        throw new Conflict(`${name} no longer takes the signal ${letter.name}`);
      }
    };
  }

  /** A signal that was accepted earlier arrives even if no wait can take it any more. */
  signal({ saga: name, fields }: Signal, isAccepted = false): void {
    const letter: Letter = JSON.parse(document(fields));
    this.post(this.addressee(name, letter), letter, isAccepted);
    this.changed();
  }

  elsewhere(kind: string, step: string, result: unknown): void {
    const given =
      result instanceof Refused ? { refused: result.message } : { result: JSON.parse(written("the result", result)) };
    this.plansOf(word("a saga's kind", kind)).elsewhere.set(word("a step's name", step), given);
    this.changed();
  }

  fire(kind: string, schedule: string, at: number): string {
    const { name, input } = this.timetable.due(`${kind}/${schedule}`, at);
    this.start(name, input);
    return keyOf(name);
  }

  /** Moves the clock from one timer to the next, whenever the workers have nothing left to do. */
  async advance(millis: number): Promise<void> {
    const goal = (this.goal += millis);
    for (;;) {
      // What follows a commit, such as the delivery of a mock's outbox, comes first.
      await setImmediate();
      const { now } = this;
      const due = this.alarms.findIndex(({ at }) => at <= now);
      if (due >= 0) {
        await this.alarms.splice(due, 1)[0].run();
        continue;
      }
      this.settle();
      if ([...this.open].some((saga) => saga.attempt || saga.plans.running().some((plan) => saga.dueIn(plan)))) {
        await this.change();
        continue;
      }
      if (this.offset >= goal) return;
      const alarm = this.alarms.reduce((first, { at }) => Math.min(first, at), Infinity);
      const next = [...this.open].reduce((first, saga) => Math.min(first, saga.timerAfter(now)), alarm);
      this.offset = Math.max(this.offset, Math.min(goal, next - Date.now()));
      this.changed();
    }
  }

  async ask(exchange: Exchange): Promise<Answer> {
    const { call, body, wait, signal } = exchange;
    const [path, query] = exchange.path.split("?");
    const [kind, key, deed, name] = path.split("/").slice(3).map(decodeURIComponent);
    if (call === "renew") return { lost: [] };
    if (call === "claim") return this.claim(this.plansOf(kind), JSON.parse(body), signal);
    signal?.throwIfAborted();
    if (exchange.level) refuse("`find`, and the policies and pauses of schedules, are newer than the fake: use `TestServer`");
    if (call === "schedule") return this.timetable.ask(exchange, kind, key);
    if (call === "heartbeat") {
      const { attempt, progress } = JSON.parse(body);
      return this.attempted(attempt)?.heartbeat(progress) ?? { lost: true };
    }
    if (call !== "describe" && call !== "change") refuse(`${path} is newer than the fake: use \`TestServer\``);
    const saga = this.find(`${kind}/${key}`);
    const id = new URLSearchParams(query).get("id") ?? undefined;
    if (deed === "signals") saga.mailbox.put({ name, value: JSON.parse(body), id }, saga);
    if (deed === "cancel") saga.cancel();
    if (deed) this.changed();
    if (wait && saga.stuck) throw new Error(`${saga.name} is stuck, and the fake has no operator: ${saga.stuck}`);
    if (wait && !saga.hasEnded) await this.change(signal);
    return saga.describe() as unknown as Answer;
  }

  private async claim(plans: Plans, claim: Parameters<Course["claim"]>[0], stop?: AbortSignal): Promise<Answer> {
    if (plans.declare(claim, stop)) this.settled = undefined;
    // Workers that start together all count, and retries let timers run.
    await setImmediate();
    this.settle();
    for (const saga of stop?.aborted ? [] : this.open) {
      const attempt = saga.plans === plans && saga.claim(claim);
      if (attempt) return { ...attempt };
    }
    const notice = plans.winner() || stop?.aborted ? undefined : UNRELATED;
    await this.change(stop);
    return { notice };
  }

  private create(name: string, input: unknown, parent?: Course): Course {
    return new Course(name, structuredClone(input), this.plansOf(name.split("/")[0]), this, parent);
  }

  private keep(saga: Course): Course {
    this.all.set(saga.name, saga);
    this.open.add(saga);
    this.started.set(saga.name, structuredClone(saga.input));
    return saga;
  }

  /** The saga that gets a signal. If the signal starts it, it is not kept yet. */
  private addressee(name: string, letter: Letter): Course {
    const { start, id = "" } = letter;
    if (start && !this.has(name)) return this.create(name, start.input ?? null);
    const saga = this.find(name);
    if (!saga.hasEnded || !mayHaveSuccessor(saga, letter) || saga.mailbox.ids.includes(id)) return saga;
    return this.successor(saga, letter);
  }

  private successor({ name, mailbox }: Course, { start }: Letter): Course {
    const successor = this.create(name, start?.input ?? null);
    successor.mailbox.ids.push(...mailbox.ids);
    return successor;
  }

  /** The signal for which a saga was started never starts another. */
  private post(saga: Course, letter: Letter, isAccepted: boolean): void {
    const isNew = saga !== this.all.get(saga.name);
    saga.mailbox.put(isNew ? { ...letter, start: undefined } : letter, saga, isAccepted);
    if (isNew) this.keep(saga);
  }

  private find(name: string): Course {
    this.settle();
    return this.all.get(name) ?? refuse(`there is no saga ${name}`, UNKNOWN_SAGA);
  }

  /** A parent and its children move each other, so it goes on until a round in which none has changed. */
  private settle(): void {
    if (this.settled === this.now) return;
    this.settled = this.now;
    // A parent that has only recalled a child has not changed, so one more round follows.
    for (let quiet = 0; quiet < 2; quiet++) {
      for (const saga of this.open) {
        if (saga.settle()) quiet = -1;
        if (saga.hasEnded) this.close(saga);
      }
    }
  }

  private close(saga: Course): void {
    this.open.delete(saga);
    const carried = saga.mailbox.close(saga);
    if (carried.length) {
      const successor = this.successor(saga, carried[0]);
      for (const letter of carried) this.post(successor, letter, true);
    }
    const { kind, input } = saga.history();
    if (!kind || this.histories.has(saga)) return;
    this.histories.add(this.add(`${kind}/${saga.name.split("/")[0]}-${randomUUID().replaceAll("-", "")}`, input));
  }

  private plansOf(kind: string): Plans {
    const plans = this.kinds.get(kind) ?? new Plans();
    this.kinds.set(kind, plans);
    return plans;
  }

  private attempted(id: string): Course | undefined {
    return [...this.open].find(({ attempt }) => attempt?.id === id);
  }

  private async change(signal?: AbortSignal): Promise<void> {
    const { promise: woken, resolve: wake } = Promise.withResolvers<void>();
    const [timer, forget] = [setTimeout(wake, POLL), onAbort(signal, wake)];
    this.waiting.add(wake);
    await woken;
    this.waiting.delete(wake);
    clearTimeout(timer);
    forget();
  }

  private changed(): void {
    this.settled = undefined;
    this.settle();
    for (const wake of this.waiting) wake();
  }
}
