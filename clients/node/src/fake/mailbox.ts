// The signals of one saga of the fake. A plain wait keeps the first with its name, and the others queue.

import type { QueuedSignal } from "../sagas/description";
import type { Declared } from "../sagas/plan";
import type { Plans } from "./plans";
import { bytesOf, CONFLICT, NOT_NOW, refuse } from "./refusal";

const [QUEUED_MAX, BYTES_MAX] = [256, 64 * 1024];

export interface Letter extends QueuedSignal {
  id?: string;
  start?: { input?: unknown };
}

/** What the mailbox must know of its saga. */
export interface Addressee {
  name: string;
  /** Nothing, until the saga has a plan. */
  steps?: readonly Declared[];
  plans: Plans;
  /** Whether no wait takes this signal any more. */
  isOver(signal: string, queues: boolean): boolean;
}

const lists = (steps: readonly Declared[], name: string) => steps.some(({ signals }) => signals?.includes(name));
export const isPlain = ({ kind, signals, children }: Declared) => /wait|elsewhere/.test(kind) && !signals && !children;
export const takes = (steps: readonly Declared[], name: string) =>
  lists(steps, name) || steps.some((step) => step.name === name && isPlain(step));

/** Whether the signal starts a new saga with the name of this one, once that has ended. */
export function mayHaveSuccessor({ steps = [], plans }: Addressee, { name, start }: Letter): boolean {
  return Boolean(start) && (lists(steps, name) || plans.queues(name));
}

export class Mailbox {
  readonly plain = new Map<string, unknown>();
  queued: Letter[] = [];
  ids: string[] = [];

  /** Refuses a signal that the saga cannot take, and returns whether it is new. An accepted one has its place. */
  check(letter: Letter, saga: Addressee, isAccepted = false): boolean {
    const { name, value, id } = letter;
    if (id && this.ids.includes(id)) return false;
    const { steps } = saga;
    const queues = !steps || lists(steps, name);
    if (steps ? !takes(steps, name) : saga.plans.lackWait(name)) refuse(`${saga.name} has no wait ${name}`, CONFLICT);
    if (!queues && this.plain.has(name)) return false;
    if (saga.isOver(name, queues)) {
      if (!mayHaveSuccessor(saga, letter)) refuse(`${saga.name} no longer waits for ${name}`, CONFLICT);
      refuse(`${saga.name} is about to end, and the signal can only then start a new one`, NOT_NOW);
    }
    const bytes = this.queued.reduce((sum, one) => sum + bytesOf(one.value), bytesOf(value));
    if (queues && !isAccepted && (this.queued.length >= QUEUED_MAX || bytes > BYTES_MAX)) {
      refuse(`${saga.name} queues at most ${QUEUED_MAX} signals, with ${BYTES_MAX} bytes`, NOT_NOW);
    }
    return true;
  }

  /** Without a plan, it is stored as both sorts. One that was accepted earlier is not refused. */
  put(letter: Letter, saga: Addressee, isAccepted = false): void {
    const { name, value, id = "" } = letter;
    const isNew = isAccepted ? !this.ids.includes(id) : this.check(letter, saga);
    if (id && !this.ids.includes(id) && this.ids.push(id) > QUEUED_MAX) this.ids.shift();
    if (!isNew) return;
    const queues = saga.steps && lists(saga.steps, name);
    if (queues !== false) this.queued.push(letter);
    if (queues !== true && !this.plain.has(name)) this.plain.set(name, value);
  }

  /** The plan says of which sort the signals are that came before it. */
  sort(steps: readonly Declared[]): void {
    this.queued = this.queued.filter(({ name }) => lists(steps, name));
    for (const { name } of this.queued) this.plain.delete(name);
  }

  /** Forgets the ids of the signals that its ended saga has never taken, and returns those that a successor gets. */
  close(saga: Addressee): Letter[] {
    this.ids = this.ids.filter((id) => !this.queued.some((one) => one.id === id));
    return this.queued.filter((one) => mayHaveSuccessor(saga, one));
  }

  /** The result that a signal gives to `wait`, if one has come. */
  take({ name, signals }: Declared): { result: unknown } | undefined {
    if (!signals) return this.plain.has(name) ? { result: this.plain.get(name) } : undefined;
    const place = this.queued.findIndex((one) => signals.includes(one.name));
    if (place < 0) return undefined;
    const [taken] = this.queued.splice(place, 1);
    return { result: { signal: taken.name, value: taken.value } };
  }
}
