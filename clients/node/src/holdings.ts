// The connections of registered databases that one transaction holds until its end.

import type { Visit } from "./block";
import { branchFor } from "./branches";
import type { Branch } from "./branches/branch";
import { registeredSource } from "./drivers/sources";
import { Conflict, NotPrepared } from "./errors";
import { shared } from "./shared";
import type { State } from "./state";

/** The option `databases` of a client. */
export type Registry = Readonly<Record<string, object>>;

export interface Held {
  /** That of the first block. */
  visit: Visit;
  database: object;
  registry: Registry;
  /** A mock has none. */
  branch?: Branch;
  opened?: Promise<void>;
  hasBegun?: boolean;
  /** Blocks begin one after another. */
  turn: Promise<void>;
  entries: number;
  running: number;
}

// After about so many milliseconds, a transaction that waits for a pool looks whether others wait for it.
const DEADLOCK_CHECK = 500;

/** The transactions that wait for a connection, with the database that each waits for. */
const waiting = shared("waiting for pools", () => new Set<{ holdings: Holdings; database: object }>());

export class Holdings {
  /** The databases whose connections the first block takes, in the order of their names. Then pools cannot deadlock. */
  reserved: readonly string[] = [];
  /** Whether it has given up waiting for a pool. */
  hasStarved = false;
  readonly all = new Map<string, Held>();

  constructor(private readonly state: State) {}

  isEntered(participant: string): boolean {
    return Boolean(this.all.get(participant)?.entries);
  }

  entered(): Held[] {
    return [...this.all.values()].filter(({ entries }) => entries);
  }

  idle(): Held[] {
    return this.entered().filter(({ running }) => !running);
  }

  enter(visit: Visit, registry: Registry): Held {
    const { participant } = visit;
    if (!Object.hasOwn(registry, participant)) {
      throw new TypeError(`${participant} is not registered: add it to the option \`databases\` of the client`);
    }
    const held = this.all.get(participant) ?? this.add(visit, registry);
    if (held.database !== registry[participant]) {
      throw new NotPrepared(`two clients of this transaction have registered different objects as ${participant}`);
    }
    return held;
  }

  /** Takes the connection for the first block. */
  async open(held: Held, visit: Visit): Promise<Branch | undefined> {
    const [{ state }, { registry }] = [this, held];
    for (const participant of this.reserved) {
      if (!Object.hasOwn(registry, participant) || (state.visited.has(participant) && !this.all.has(participant)))
        continue;
      await this.connect(this.all.get(participant) ?? this.add({ state, participant, isRegistered: true }, registry));
    }
    await this.connect(held);
    Object.assign(held.visit, visit);
    return held.branch;
  }

  /** Forgets these, and returns them. */
  take(some: Held[]): Held[] {
    for (const { visit } of some) this.all.delete(visit.participant);
    return some;
  }

  /** Rolls back. With `some`, the transaction may go on, and enter those again. */
  async abandon(some?: Held[]): Promise<void> {
    for (const { visit } of some ?? []) this.state.visited.delete(visit.participant);
    await Promise.all((some ? this.take(some) : [...this.all.values()]).map(({ branch }) => branch?.abandon()));
  }

  private add(visit: Visit, registry: Registry): Held {
    const held = {
      visit,
      registry,
      database: registry[visit.participant],
      turn: Promise.resolve(),
      entries: 0,
      running: 0,
    };
    this.all.set(visit.participant, held);
    return held;
  }

  private connect(held: Held): Promise<void> {
    return (held.opened ??= (async () => {
      const { state } = this;
      const source = registeredSource(held.database, state.cluster.standIn !== undefined);
      if (!source) return;
      const branch = await branchFor(held.visit, source);
      state.checkOpen();
      held.branch = branch;
      await this.waitFor(held, state.race(branch.open()));
    })());
  }

  /** Requests that enter two databases in opposite orders can hold all connections of both pools. One must give way. */
  private async waitFor({ database, visit }: Held, opened: Promise<void>): Promise<void> {
    const wait = { holdings: this, database };
    const until = performance.now() + Math.max(this.state.cluster.patience, 10 * DEADLOCK_CHECK);
    const holds = (holdings: Holdings, wanted?: object) =>
      [...holdings.all.values()].some((held) => held.branch?.session && (!wanted || held.database === wanted));
    const isInCycle = () =>
      [...waiting].some((other) => other !== wait && holds(other.holdings) && holds(this, other.database));
    let timer: NodeJS.Timeout | undefined;
    const starved = new Promise<void>((_, reject) => {
      const check = () => {
        if (!isInCycle() && !(holds(this) && performance.now() > until)) return;
        this.hasStarved = true;
        reject(
          new Conflict(`${visit.participant}: its pool has no free connection, while this transaction holds another`),
        );
      };
      timer = setInterval(check, DEADLOCK_CHECK * (1 + Math.random())).unref();
    });
    waiting.add(wait);
    try {
      await Promise.race([opened, starved]);
    } finally {
      clearInterval(timer);
      waiting.delete(wait);
    }
  }
}
