// Answers the requests of workers and handles in place of a cluster.

import { setImmediate } from "node:timers/promises";
import type { Exchange } from "../cluster/exchange";
import { type Answer, Refused } from "../errors";
import { word, written } from "../sagas/data";
import type { Release } from "../sagas/release";
import { onAbort } from "../waiting";
import { Course, refuse } from "./course";
import { Plans } from "./plans";

// Every so many milliseconds, a request that waits looks whether a wait or a time limit has run out.
const POLL = 20;
const UNRELATED = "new sagas wait, because no worker's plan has all steps of the others";

export class FakeSagas {
  private readonly all = new Map<string, Course>();
  private readonly kinds = new Map<string, Plans>();
  private readonly waiting = new Set<() => void>();

  start(name: string, input: unknown): void {
    this.all.set(name, new Course(name, input, this.plansOf(name.split("/")[0])));
    this.wake();
  }

  commit(id: string, result: unknown): void {
    this.attempted(id)?.finish(result);
    this.wake();
  }

  abort(id: string, release: Release): void {
    this.attempted(id)?.release(release);
    this.wake();
  }

  elsewhere(kind: string, step: string, result: unknown): void {
    const given =
      result instanceof Refused ? { refusal: result } : { result: JSON.parse(written("the result", result)) };
    this.plansOf(word("a saga's kind", kind)).elsewhere.set(word("a step's name", step), given);
    this.wake();
  }

  advance(millis: number): void {
    for (const saga of this.all.values()) {
      saga.settle();
      saga.skipped += millis;
    }
    this.wake();
  }

  async ask({ call, path, body, wait, signal }: Exchange): Promise<Answer> {
    const [kind, key, deed, name] = path.split("?")[0].split("/").slice(3).map(decodeURIComponent);
    if (call === "renew") return { lost: [] };
    if (call === "claim") return this.claim(this.plansOf(kind), JSON.parse(body), signal);
    signal?.throwIfAborted();
    const saga = this.all.get(`${kind}/${key}`) ?? refuse(`there is no saga ${kind}/${key}`);
    saga.settle();
    if (deed === "signals") saga.signal(name, JSON.parse(body));
    if (deed === "cancel") saga.cancel();
    saga.settle();
    if (deed) this.wake();
    if (wait && saga.stuck) throw new Error(`${saga.name} is stuck, and the fake has no operator: ${saga.stuck}`);
    if (wait && !saga.hasEnded) await this.change(signal);
    return saga.describe();
  }

  private async claim(plans: Plans, claim: Parameters<Course["claim"]>[0], stop?: AbortSignal): Promise<Answer> {
    plans.declare(claim, stop);
    // Workers that start together all count, and retries let timers run.
    await setImmediate();
    for (const saga of stop?.aborted ? [] : this.all.values()) {
      if (saga.plans !== plans) continue;
      saga.settle();
      const attempt = saga.claim(claim);
      if (attempt) return { ...attempt };
    }
    const notice = plans.winner() || stop?.aborted ? undefined : UNRELATED;
    await this.change(stop);
    return { notice };
  }

  private plansOf(kind: string): Plans {
    const plans = this.kinds.get(kind) ?? new Plans();
    this.kinds.set(kind, plans);
    return plans;
  }

  private attempted(id: string): Course | undefined {
    return [...this.all.values()].find(({ attempt }) => attempt?.id === id);
  }

  private async change(signal?: AbortSignal): Promise<void> {
    let wake!: () => void;
    const woken = new Promise<void>((resolve) => (wake = resolve));
    const [timer, forget] = [setTimeout(wake, POLL), onAbort(signal, wake)];
    this.waiting.add(wake);
    await woken;
    this.waiting.delete(wake);
    clearTimeout(timer);
    forget();
  }

  private wake(): void {
    for (const wake of this.waiting) wake();
  }
}
