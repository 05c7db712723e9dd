// What a client knows about the table `triumvir_commit` of one database, and how it keeps that table small.

import type { Source } from "../branches/source.js";
import { isTransient, noteErrorOfBlock } from "../branches/transient.js";
import type { Cluster, Database } from "../cluster/cluster.js";
import { causes, Conflict, NotPrepared, serverCode, shown } from "../common/errors.js";
import { CLEANUP } from "../common/waiting.js";
import { CommitMarker } from "./commit.js";
import { newKey } from "./keys.js";
import STATEMENTS from "./one-phase.json" with { type: "json" };
import { Side } from "./side.js";
import { DENIED, has, NO_ID, NO_TABLE } from "./table.js";

// In milliseconds. A database that lacks the table is tried again, and warned of, once in the first.
const [MINUTE, SIDE_TIMEOUT] = [60_000, 30_000];
const SWEEP_AFTER = 256;

/** By the cluster of a client, and the name of a database. */
const known = new WeakMap<Cluster, Map<string, Upkeep>>();

/** Runs the transactions of the package that surround one-phase commits in a registered database. */
export function sideAt(cluster: Cluster, name: string, database: object, onWait?: (millis: number) => void): Side {
  return new Side(cluster, { millis: SIDE_TIMEOUT, isCall: false, database: name }, { [name]: database }, onWait);
}

export class Upkeep {
  /** The table's name, unless the database lacks it. */
  table?: string;
  /** Why it does. */
  private refusal?: unknown;
  private server?: Database;
  private checking?: Promise<void>;
  private checkDue = -Infinity;
  private warningDue = -Infinity;
  private hasMetBinaryLog = false;
  /** How many markers were written since the last sweep. The first use sweeps, too. */
  private markers = SWEEP_AFTER;

  private constructor(private readonly side: Side) {}

  static of(cluster: Cluster, name: string, database: object, source: Source): Upkeep {
    const all = known.getOrInsertComputed(cluster, () => new Map());
    const found = all.get(name);
    // Another client of the transaction may have registered another object under this name.
    if (found?.side.source === source) return found;
    const upkeep = new Upkeep(sideAt(cluster, name, database));
    all.set(name, upkeep);
    return upkeep;
  }

  /** Does what is due before a branch takes its connection. Returns what is known of the server without the cluster. */
  async beforeBranch(): Promise<Database> {
    if (performance.now() >= this.checkDue) {
      await (this.checking ??= this.check().finally(() => (this.checking = undefined)));
    }
    if (this.table && this.markers >= SWEEP_AFTER) await this.sweep();
    return (this.server ??= { kind: String(this.side.source.kind) });
  }

  countMarker(): void {
    this.markers++;
  }

  /** After an error that the table may have caused, the next transaction looks at it again. */
  noteRefusal(error: unknown): void {
    if ([DENIED, NO_TABLE, NO_ID].some((codes) => has(error, codes))) this.checkDue = -Infinity;
  }

  warnOfLack(): void {
    if (performance.now() < this.warningDue) return;
    this.warningDue = performance.now() + MINUTE;
    const { cluster, name, source } = this.side;
    const { create } = source.kind === "postgres" ? STATEMENTS.postgres : STATEMENTS.mariadb;
    const why = has(this.refusal, NO_ID)
      ? "the clocks of this machine and of the database differ by more than an hour"
      : shown(causes(this.refusal).at(-1));
    cluster.warn(
      `${name}: its transactions go through the cluster, because the table for one-phase commits cannot be used (${why}). ` +
        `If it is missing, create it, and grant SELECT, INSERT and DELETE on it: ${create.join("; ")}`,
    );
  }

  warnOfBinaryLog(): void {
    const { cluster, name } = this.side;
    if (!this.hasMetBinaryLog) cluster.warn(`${name}: its transactions go through the cluster, because this MariaDB has a binary log`);
    this.hasMetBinaryLog = true;
  }

  /** All transactions that come meanwhile wait for it, so none of them may cancel it. */
  private async check(): Promise<void> {
    const [marker, signal] = [new CommitMarker(this.side, newKey()), AbortSignal.timeout(SIDE_TIMEOUT)];
    try {
      await marker.tryTable(signal);
      [this.table, this.checkDue] = [marker.table, Infinity];
    } catch (error) {
      if (signal.aborted) throw new Conflict(`${this.side.name}: the database has not answered in time`, { answer: {} });
      noteErrorOfBlock(error);
      // These errors say nothing about the table.
      if (!this.side.source.kind || !serverCode(error) || isTransient(error) || error instanceof NotPrepared) throw error;
      [this.table, this.refusal, this.checkDue] = [undefined, error, performance.now() + MINUTE];
    }
  }

  /** The transaction that waits for it may hold locks in other databases, so its time is short. */
  private async sweep(): Promise<void> {
    const { side, table } = this;
    this.markers = 0;
    await new CommitMarker(side, newKey(), table).deleteExpired(AbortSignal.timeout(CLEANUP)).catch((error) => {
      side.cluster.warn(`${side.name}: the expired markers of one-phase commits cannot be deleted: ${shown(error)}`);
    });
  }
}
