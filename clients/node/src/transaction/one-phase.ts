// An attempt that asks the cluster nothing until it needs it, by the rules of docs/internals/one-phase.md.

import type { Branch } from "../branches/branch.js";
import { checkLateIdentity } from "../branches/identity.js";
import { Postgres } from "../branches/postgres.js";
import type { Source } from "../branches/source.js";
import { millisOf } from "../cluster/clock.js";
import type { Database } from "../cluster/cluster.js";
import { Conflict } from "../common/errors.js";
import { newKey } from "../markers/keys.js";
import STATEMENTS from "../markers/one-phase.json" with { type: "json" };
import { Upkeep } from "../markers/upkeep.js";
import type { Held } from "./holdings.js";
import type { State } from "./state.js";

// By how many milliseconds the clock of an id may differ from the cluster's.
const SKEW_MAX = 10_000;

/** How a transaction commits without the cluster. */
export interface Plan {
  writer?: Writer;
  readers: Branch[];
}

export interface Writer {
  held: Held;
  branch: Branch;
  upkeep: Upkeep;
  table: string;
  key: string;
}

export class OnePhase {
  private readonly began = performance.now();
  private readonly upkeeps = new Map<string, Upkeep>();

  constructor(private readonly state: State) {}

  /** Describes a registered database in place of the cluster. */
  describe({ entry: { participant }, database }: Held, source: Source): Promise<Database> {
    const upkeep = Upkeep.of(this.state.cluster, participant, database, source);
    this.upkeeps.set(participant, upkeep);
    return this.state.race(upkeep.beforeBranch());
  }

  /** Returns nothing if the transaction goes through the cluster. Otherwise it has its new id from now on. */
  async choose(all: Held[]): Promise<Plan | undefined> {
    const { state, upkeeps } = this;
    const branches = all.flatMap(({ entry, branch }) => (branch && upkeeps.has(entry.participant) ? [branch] : []));
    if (this.needsCluster() || branches.length < all.length || branches.filter(isKnownWriter).length > 1) return undefined;
    const reads = await Promise.all(branches.map(hasOnlyRead));
    const [readers, writers] = [branches.filter((_, i) => reads[i]), all.filter((_, i) => !reads[i])];
    if (writers.length > 1) return undefined;
    const writer = writers.length ? await this.asWriter(writers[0]) : undefined;
    if (writers.length && !writer) return undefined;
    for (const branch of branches) if (branch instanceof Postgres) await branch.checkLocks();
    for (const { gate } of branches) gate.throwObstacle();
    // The program may have read the id meanwhile.
    if (this.needsCluster()) return undefined;
    // Without a writer, no database could settle the id. It must still be one that the cluster refuses.
    state.onePhaseId = writer ? `${writer.branch.entry.participant}/${writer.key}` : newKey();
    return { writer, readers };
  }

  /** Does what the branches have left out, before any of them is prepared. */
  async catchUp(all: Held[], signal?: AbortSignal): Promise<void> {
    const { cluster } = this.state;
    const late = all.flatMap(({ entry, branch }) => (branch && this.upkeeps.has(entry.participant) ? [branch] : []));
    const check = async (branch: Branch) => {
      const { participant } = branch.entry;
      await checkLateIdentity(branch, cluster.known(participant) ?? (await cluster.check(participant, signal)));
    };
    await Promise.all(late.map(check));
    await this.checkClock(signal);
  }

  /** The cluster judges by an id's time whether it could have forgotten the transaction. */
  private async checkClock(signal?: AbortSignal): Promise<void> {
    const { cluster, id } = this.state;
    const now = millisOf(cluster.localId() ?? (await cluster.fetchId(signal)));
    const skew = Math.abs(millisOf(id) + performance.now() - this.began - now);
    if (skew <= SKEW_MAX) return;
    const text = `the clock of the transaction's id differs from the cluster's by ${Math.round(skew / 1000)} seconds`;
    throw new Conflict(text, { answer: {} });
  }

  private needsCluster(): boolean {
    const { isIdRead, parts, starts, signals } = this.state;
    return isIdRead || parts.size + starts.length + signals.length > 0;
  }

  /** Returns nothing unless the branch can commit a marker, and can tell whether that is durable. */
  private async asWriter(held: Held): Promise<Writer | undefined> {
    const [branch, upkeep] = [held.branch as Branch, this.upkeeps.get(held.entry.participant) as Upkeep];
    const { table } = upkeep;
    if (branch.hasBinaryLog) return void upkeep.warnOfBinaryLog();
    if (!table) return void upkeep.warnOfLack();
    if (!(await mayInsert(branch, table))) return undefined;
    const isBlind = branch instanceof Postgres && branch.hidesWarnings();
    if (isBlind && (await branch.ask(STATEMENTS.postgres.has_standby))) return undefined;
    return { held, branch, upkeep, table, key: newKey() };
  }
}

function isKnownWriter(branch: Branch): boolean {
  return !(branch instanceof Postgres) || branch.gate.hasWritten;
}

/** A read-only transaction at SERIALIZABLE counts as a writer. It can be prepared, but cannot have a marker. */
async function mayInsert(branch: Branch, table: string): Promise<boolean> {
  if (!(branch instanceof Postgres) || (branch.gate.hasWritten && !branch.gate.hasSet)) return true;
  const name = `'${Buffer.from(table).toString("hex")}'`;
  return Boolean(await branch.askGuarded(STATEMENTS.postgres.may_insert.replace("{name}", name)));
}

async function hasOnlyRead(branch: Branch): Promise<boolean> {
  return !isKnownWriter(branch) && Boolean(await (branch as Postgres).askGuarded(STATEMENTS.postgres.has_only_read));
}
