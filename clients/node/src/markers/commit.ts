// One key in the table `triumvir_commit`, by the rules of docs/internals/one-phase.md.

import type { Branch } from "../branches/branch.js";
import { millisOf } from "../cluster/clock.js";
import type { Outcome } from "../cluster/exchange.js";
import type { MarkerSql } from "../cluster/protocol.js";
import { Conflict, serverCode, shown, TriumvirError, Unknown } from "../common/errors.js";
import { Backoff, CLEANUP, ignore, onAbort } from "../common/waiting.js";
import STATEMENTS from "./one-phase.json" with { type: "json" };
import { isPostgres, type Side } from "./side.js";
import { has, MarkerTable, NO_ID } from "./table.js";

// For how many milliseconds a row is kept. Both inserts are impossible after an hour.
const KEPT_FOR = 90 * 60_000;
const TIMER_MAX = 2 ** 31 - 1;

export class CommitMarker extends MarkerTable {
  protected templates: Record<string, MarkerSql> = STATEMENTS;

  constructor(
    side: Side,
    private readonly key: string,
    table?: string,
  ) {
    super(side);
    this.table = table;
  }

  /** The id of the transaction. */
  get id(): string {
    return `${this.side.name}/${this.key}`;
  }

  /** Creates the table if it is missing, and tries the statements in a transaction that it rolls back. */
  async tryTable(signal: AbortSignal): Promise<void> {
    this.table = (await this.lookForTable(signal)) ?? (await this.createTable(signal));
    await this.side.run(signal, async (branch) => {
      await branch.begin();
      await branch.ask(...this.insert(branch, false), ...this.confirmation(branch));
    });
  }

  /** Deletes one batch of the table's expired rows. */
  deleteExpired(signal: AbortSignal): Promise<unknown> {
    return this.deleteBefore(Date.now() - KEPT_FOR, signal);
  }

  /** Inserts the marker or the tombstone, commits the branch, and makes sure that this is durable. */
  async commit(branch: Branch, isTombstone = false): Promise<void> {
    await this.secure(branch, await branch.commitAndKeep(...this.insert(branch, isTombstone)));
  }

  /** Whether this error of `commit` proves that nothing is committed. */
  isRolledBack(branch: Branch, error: unknown): boolean {
    if (!branch.commitStage) return true;
    const code = serverCode(error);
    if (!code || branch.commitStage === "succeeded" || branch.gate.lost) return false;
    if (isPostgres(branch)) return STATEMENTS.postgres.rolled_back.some((start) => code.startsWith(start));
    return STATEMENTS.mariadb.rolled_back.includes(code);
  }

  /**
   * Aborts the transaction unless it is committed, and returns its outcome. Rejects with `Unknown` when the patience
   * ends, or `grace` milliseconds after the abort of `signal`.
   */
  async settle(patience: number, signal?: AbortSignal, grace = 0): Promise<Outcome> {
    const [until, backoff, limit] = [performance.now() + patience, new Backoff(), new AbortController()];
    const timers: NodeJS.Timeout[] = [];
    const stop = () => limit.abort(new TriumvirError("the database has not answered in time"));
    const stopIn = (millis: number) => void timers.push(setTimeout(stop, Math.min(millis, TIMER_MAX)));
    // Even a client without patience has one try.
    stopIn(Math.max(patience, CLEANUP));
    const forget = onAbort(signal, () => stopIn(grace));
    let failure: unknown;
    try {
      do {
        try {
          return await this.decide(limit.signal);
        } catch (error) {
          if (!failure || error !== limit.signal.reason) failure = error;
        }
        await backoff.pause(limit.signal).catch(ignore);
      } while (!limit.signal.aborted && performance.now() < until);
    } finally {
      forget();
      timers.forEach(clearTimeout);
    }
    throw new Unknown(`${this.side.name} has not told its outcome: ${shown(failure)}`, this.id);
  }

  protected values(): object {
    return { id: this.key, at_millis: millisOf(this.key) };
  }

  /** If the transaction then turns out to be aborted, a failover has lost it, and it is retried. */
  protected doubt(message: string): Error {
    return new Conflict(message, { answer: {} });
  }

  protected missing(_statements: string[], cause: unknown): unknown {
    return cause ?? new Conflict(`${this.side.name}: the new table triumvir_commit is gone`, { answer: {} });
  }

  private insert(branch: Branch, isTombstone: boolean): string[] {
    return this.sql(branch, "insert", { refused: +isTombstone });
  }

  private async decide(signal: AbortSignal): Promise<Outcome> {
    // A new table would call every transaction aborted.
    this.table ??= await this.lookForTable(signal);
    if (!this.table) throw new TriumvirError("the table triumvir_commit is missing");
    try {
      await this.side.run(signal, (branch) => branch.begin().then(() => this.commit(branch, true)));
      return "aborted";
    } catch (error) {
      const found = await this.readDurable(signal);
      if (found === "aborted" || found === "committed") return found;
      if (found !== undefined) {
        throw new TypeError(`the driver has returned ${shown(found)} in place of text`, { cause: error });
      }
      if (has(error, NO_ID)) return "expired";
      throw error;
    }
  }
}
