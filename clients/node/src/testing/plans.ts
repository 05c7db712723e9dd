// What the workers of one kind have declared to the fake, by the rules of docs/use/saga-plans.md.

import type { Refused } from "../errors";
import type { Declaration, Declared } from "../sagas/plan";

export class Plans {
  /** By name, what the test says that steps elsewhere do. */
  readonly elsewhere = new Map<string, { result: unknown } | { refusal: Refused }>();
  /** By their JSON, the newest last. A worker that has no signal never stops. */
  private readonly all = new Map<string, { plan: Declaration; workers: Set<AbortSignal | undefined> }>();

  declare({ version, within_millis, steps }: Declaration, worker?: AbortSignal): void {
    const plan = { version, within_millis, steps };
    const key = JSON.stringify(plan);
    this.all.set(key, { plan, workers: (this.all.get(key)?.workers ?? new Set()).add(worker) });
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

  private counting(): Declaration[] {
    return [...this.all.values()]
      .filter(({ plan, workers }) => plan.version || [...workers].some((signal) => !signal?.aborted))
      .map(({ plan }) => plan);
  }
}

/** Whether `plan` has all steps of `other`, in the same order. */
function contains(plan: Declaration, other: Declaration): boolean {
  const places = other.steps
    .filter(({ retired }) => !retired)
    .map((step) => plan.steps.findIndex(({ name }) => name === step.name));
  return places.every((place, i) => place > (places[i - 1] ?? -1));
}
