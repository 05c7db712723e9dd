// The connections of registered databases that one transaction holds until its end.

import { branchFor } from "../branches/index.js";
import type { Branch, Entry } from "../branches/branch.js";
import { FURTHER_WAIT } from "../branches/starving.js";
import { Conflict, NotPrepared } from "../common/errors.js";
import { shared } from "../common/shared.js";
import { registeredSource } from "../drivers/sources.js";
import type { State } from "./state.js";

/** The option `databases` of a client. */
export type Registry = Readonly<Record<string, object>>;

/** What a transaction holds at one database. */
export interface Held {
  /** That of the first block. */
  entry: Entry;
  database: object;
  registry: Registry;
  /** It has none until the database is described. */
  branch?: Branch;
  opened?: Promise<Branch>;
  hasBegun?: boolean;
  /** Blocks begin one after another. */
  turn: Promise<unknown>;
  entries: number;
  running: number;
}

// A transaction that is not retried gives way only after about so many milliseconds.
const CYCLE_WAIT = 500;
const INDEPENDENT =
  "`independent` work does not end, while the transaction holds a connection. If it needs the same pool, " +
  "that may have none left: give it a pool of its own";

/** The transactions that wait for a connection, with the database that each waits for. */
const waiting = shared(
  "waiting for pools",
  () => new Set<{ holdings: Holdings; database: object; isAgainstOrder(): boolean }>(),
);

export function checkRegistered(registry: Registry, name: string): void {
  if (Object.hasOwn(registry, name)) return;
  throw new TypeError(`${name} is not registered: add it to the option \`databases\` of the client`);
}

export class Holdings {
  /** The databases whose connections the first block takes, in the order of their names. Then pools cannot deadlock. */
  reserved: readonly string[] = [];
  /** Whether another attempt follows a conflict. */
  isRetried = false;
  readonly all = new Map<string, Held>();

  constructor(private readonly state: State) {}

  /** `reserved` for the next attempt. */
  toReserve(): readonly string[] {
    return this.state.hasStarved ? [...new Set([...this.reserved, ...this.all.keys()])].sort() : this.reserved;
  }

  isEntered(participant: string): boolean {
    return Boolean(this.all.get(participant)?.entries);
  }

  entered(): Held[] {
    return [...this.all.values()].filter(({ entries }) => entries);
  }

  idle(): Held[] {
    return this.entered().filter(({ running }) => !running);
  }

  enter(entry: Entry, registry: Registry): Held {
    const { participant } = entry;
    checkRegistered(registry, participant);
    const held = this.all.get(participant) ?? this.add(entry, registry);
    if (held.database !== registry[participant]) {
      throw new NotPrepared(`two clients of this transaction have registered different objects as ${participant}`);
    }
    return held;
  }

  /** Takes the connection for the first block. */
  async open(held: Held, entry: Entry): Promise<Branch> {
    const [{ state }, { registry }] = [this, held];
    for (const participant of this.reserved) {
      if (!Object.hasOwn(registry, participant) || (state.entered.has(participant) && !this.all.has(participant)))
        continue;
      await this.connect(this.all.get(participant) ?? this.add({ state, participant }, registry));
    }
    const branch = await this.connect(held);
    Object.assign(held.entry, entry);
    return branch;
  }

  /** Independent work needs connections of its own, and the transactions that wait for it may hold them all. */
  watch<R>(independent: Promise<R>): Promise<R> {
    const { state } = this;
    const until = performance.now() + state.cluster.patience;
    let hasWarned = false;
    const timer = setInterval(() => {
      if (state.phase !== "open") return clearInterval(timer);
      const names = this.connected().map(({ entry }) => entry.participant);
      if (!names.length) return;
      const text = `${names.join(", ")}: ${INDEPENDENT}`;
      if (performance.now() > until) state.stop(new Conflict(text));
      else if (!hasWarned) state.cluster.warn(text);
      hasWarned = true;
    }, FURTHER_WAIT).unref();
    return independent.finally(() => clearInterval(timer));
  }

  /** Forgets these, and returns them. */
  take(some: Held[]): Held[] {
    for (const { entry } of some) this.all.delete(entry.participant);
    return some;
  }

  /** Rolls back. With `some`, the transaction may go on, and enter those again. */
  async abandon(some?: Held[]): Promise<void> {
    for (const { entry } of some ?? []) this.state.entered.delete(entry.participant);
    await Promise.all((some ? this.take(some) : [...this.all.values()]).map(({ branch }) => branch?.abandon()));
  }

  private add(entry: Entry, registry: Registry): Held {
    const held = {
      entry,
      registry,
      database: registry[entry.participant],
      turn: Promise.resolve(),
      entries: 0,
      running: 0,
    };
    this.all.set(entry.participant, held);
    return held;
  }

  private connect(held: Held): Promise<Branch> {
    return (held.opened ??= (async () => {
      const { state } = this;
      const source = registeredSource(held.database);
      const described = state.onePhase && !source.enclose ? await state.onePhase.describe(held, source) : undefined;
      const branch = await branchFor(held.entry, source, described);
      state.checkOpen();
      held.branch = branch;
      await this.waitFor(held, branch);
      return branch;
    })());
  }

  /**
   * Requests that enter two databases in opposite orders can hold all connections of both pools. The one that goes against
   * the order of the names gives way. A wait that is only slow, such as one for a new connection, goes on.
   */
  private async waitFor({ database, entry }: Held, branch: Branch): Promise<void> {
    const isAgainstOrder = () => this.connected().some((held) => held.entry.participant > entry.participant);
    const wait = { holdings: this, database, isAgainstOrder };
    const cycleWait = CYCLE_WAIT * (1 + Math.random());
    const mustGiveWay = (waited: number) => {
      if (!this.connected().length) return false;
      const holders = [...waiting].filter((other) => other !== wait && other.holdings.holds(database));
      if (isAgainstOrder() && this.isRetried) return holders.length > 0;
      if (waited < cycleWait) return false;
      // Two clients can have different names for one pool.
      return holders.some((other) => isAgainstOrder() || (!other.isAgainstOrder() && this.holds(other.database)));
    };
    waiting.add(wait);
    try {
      await this.state.race(branch.open(mustGiveWay));
    } finally {
      waiting.delete(wait);
    }
  }

  private connected(): Held[] {
    return [...this.all.values()].filter(({ branch }) => branch?.session);
  }

  private holds(database: object): boolean {
    return this.connected().some((held) => held.database === database);
  }
}
