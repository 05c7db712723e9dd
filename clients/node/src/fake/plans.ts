// What the workers of one kind have declared to the fake, by the rules of docs/use/saga-plans.md.

import type { Declaration, Declared } from "../sagas/plan";
import type { Waited } from "./family";
import { takes } from "./mailbox";

export class Plans {
  /** By name, what the test says that steps elsewhere do. */
  readonly elsewhere = new Map<string, Waited>();
  /** By their JSON, the newest last. A worker that has no signal never stops. */
  private readonly all = new Map<string, { plan: Declaration; workers: Set<AbortSignal | undefined> }>();

  /** Returns whether the worker is new. */
  declare({ version, within_millis, history, steps }: Declaration, worker?: AbortSignal): boolean {
    const plan = { version, within_millis, history, steps };
    const key = JSON.stringify(plan);
    const workers = this.all.get(key)?.workers ?? new Set();
    if (workers.has(worker)) return false;
    this.all.set(key, { plan, workers: workers.add(worker) });
    return true;
  }

  /** The plans of the workers that have not stopped. */
  running(): Declaration[] {
    return [...this.all.values()].filter(({ workers }) => runs(workers)).map(({ plan }) => plan);
  }

  /** The kind that gets the history, by the newest plan that names one. */
  history(): string | undefined {
    return this.counting().findLast(({ history }) => history)?.history;
  }

  /** The plan for new sagas, if one wins. */
  winner(): Declaration | undefined {
    const all = this.counting();
    const version = Math.max(...all.map((plan) => plan.version ?? 0));
    const rivals = all.filter((plan) => (plan.version ?? 0) === version);
    const plan = rivals.findLast((one) => rivals.every((other) => contains(one, other)));
    if (!plan) return undefined;
    const limit = version ? rivals.find((one) => one.within_millis) : plan;
    return { ...plan, within_millis: limit?.within_millis, steps: plan.steps.filter(({ retired }) => !retired) };
  }

  /** What a step is, by the newest plan that runs it. One with a compensation counts first. */
  step(name: string): Declared | undefined {
    const own = this.counting().flatMap(({ steps }) =>
      steps.filter((one) => one.name === name && one.kind !== "elsewhere"),
    );
    return own.findLast(({ undo }) => undo) ?? own.at(-1);
  }

  /** The signals that the highest version with this wait lists for it. */
  signals(wait: string): string[] {
    const own = this.counting().flatMap(({ version, steps }) =>
      steps.filter(({ name, kind }) => name === wait && kind === "wait").map((step) => [version ?? 0, step] as const),
    );
    const highest = Math.max(...own.map(([version]) => version));
    return own.flatMap(([version, { signals = [] }]) => (version === highest ? signals : []));
  }

  /** Whether a wait lists this signal. */
  queues(signal: string): boolean {
    return this.counting().some(({ steps }) => steps.some(({ name }) => this.signals(name).includes(signal)));
  }

  /** Whether workers have declared plans, and none of those takes this signal. */
  lackWait(signal: string): boolean {
    const all = this.counting();
    return all.length > 0 && !all.some(({ steps }) => takes(steps, signal));
  }

  private counting(): Declaration[] {
    return [...this.all.values()].filter(({ plan, workers }) => plan.version || runs(workers)).map(({ plan }) => plan);
  }
}

function runs(workers: Set<AbortSignal | undefined>): boolean {
  return [...workers].some((signal) => !signal?.aborted);
}

/** Whether `plan` has all steps of `other`, in the same order. */
function contains(plan: Declaration, other: Declaration): boolean {
  const places = other.steps
    .filter(({ retired }) => !retired)
    .map((step) => plan.steps.findIndex(({ name }) => name === step.name));
  return places.every((place, i) => place > (places[i - 1] ?? -1));
}
