// A branch in PostgreSQL.
//
// The gate sends no statement that ends the transaction. Behind it, the guard makes the server refuse COMMIT. The
// application can reach a single client past the handle, so that also gets the *fence*: its session is read-only, except
// for the block's own transaction.

import { TriumvirError } from "../common/errors.js";
import type { Key } from "../common/receiving.js";
import { briefly, ignore } from "../common/waiting.js";
import { Branch } from "./branch.js";
import { EVICT, type Native } from "./driver.js";
import { compareIdentity, dueIdentity, failIdentity } from "./identity.js";
import { PostgresInbox } from "./inbox.js";
import { Locals } from "./locals.js";
import { ALREADY_OPEN, FAILED, GUARD_TEXT, LATE_LOCK, ROLLED_BACK } from "./mistakes.js";
import { changesSession, isolationIn, ofPostgres, rank, type Scanned } from "./statements.js";
import { showsWarnings, watchWarnings } from "./warnings.js";

const READ_ONLY = "default_transaction_read_only";
const IDLE = "idle_in_transaction_session_timeout";
// True only if the transaction has begun with the same message.
const IS_NEW = "now() = statement_timestamp()";
// No database sees a deadlock that spans two of them. Only a timeout ends it.
const LOCK_TIMEOUT = "set_config('lock_timeout', coalesce(nullif(current_setting('lock_timeout'), '0'), '5s'), true)";
// The table locks that keep out writers.
const STRONG_LOCKS =
  "SELECT count(*)::text FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'relation' " +
  "AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')";
const WEAK_LOCK = / in (access share|row share|row exclusive|share update exclusive) mode /;
// The commit waits for the disk and for the standby server, and warns if that wait is cancelled.
const DURABLE =
  "(current_setting('synchronous_commit') NOT IN ('off', 'local') OR set_config('synchronous_commit', 'on', true) = 'on') " +
  "AND set_config('client_min_messages', 'warning', true) = 'warning'";
const HAS_STANDBY = "SELECT '1' WHERE current_setting('synchronous_standby_names') <> ''";
const BLIND =
  "this server has a synchronous standby, and the library does not show when the wait for it is cancelled. " +
  "For local steps and `once`, run it on a guarded pool of pg, or use postgres.js 4";

export class Postgres extends Branch {
  readonly nothing = "/* nothing */";
  readonly incurable = /^40001$/;
  override readonly locals: Locals = new Locals(this);
  readonly parse = ofPostgres;
  private readonly guard = `triumvir_${this.entry.state.id.replaceAll("-", "")}`;
  private isGuarded = false;
  /** Who has taken the snapshot, from which on a transaction at REPEATABLE READ sees no newer rows. */
  private snapshot?: "guard" | "work";
  /** The statements that repeat the branch's settings without taking a snapshot. */
  private settings: string[] = [];
  private strongLocks = "0";
  private unfence: string[] = [];
  /** RESET ALL has no local form, so its connection is closed if the library allows that. */
  private isReset = false;
  private isOurs = false;
  private hasBegun = false;

  async begin(): Promise<void> {
    if (this.source.lender?.isSingle) await this.fence();
    await this.start(this.session.isInTransaction ? [] : ["BEGIN"], dueIdentity(this)?.query);
  }

  async prepare(isPrompt: boolean): Promise<string> {
    const { participant, state } = this.entry;
    await this.checkLocks();
    await this.end(`PREPARE TRANSACTION 'triumvir/${participant}/${state.id}${isPrompt ? "/commit-follows" : ""}'`);
    await this.release(true);
    return isPrompt ? '["commit-follows"]' : "true";
  }

  async commitAndKeep(...statements: string[]): Promise<boolean> {
    if (this.entry.state.step?.database && this.gate.isUsed) await this.checkLocks();
    return (await this.commitWatched(statements)) ?? false;
  }

  beginAgain(): Promise<void> {
    this.entry = { ...this.entry, isolation: "read committed", lock: undefined };
    return this.start(this.session.isInTransaction ? ["ROLLBACK", "BEGIN"] : ["BEGIN"]);
  }

  async confirm(...writes: string[]): Promise<boolean> {
    await this.ask(...writes, `SELECT (${DURABLE})::text`);
    const isClean = await this.commitWatched([]);
    if (isClean === undefined) throw new TriumvirError(`${this.entry.participant}: ${BLIND}`);
    return isClean;
  }

  /** Throws if a LOCK that the gate could not see has come after the snapshot. */
  async checkLocks(): Promise<void> {
    if (this.hidesLocks() && (await this.ask(STRONG_LOCKS)) !== this.strongLocks) throw this.error(LATE_LOCK);
  }

  hidesWarnings(): boolean {
    return !showsWarnings(this.taken ?? this.session.connection);
  }

  /** As `ask`, but fails if the guard is gone. After a stray ROLLBACK, the answer would be about another transaction. */
  askGuarded(query: string): Promise<string | undefined> {
    return this.ask(...(this.isGuarded ? [`MOVE 0 IN ${this.guard}`] : []), query);
  }

  /** Commits statements of the package by themselves, and begins again. */
  async commitAlone(...statements: string[]): Promise<void> {
    await this.giveUpWork();
    await this.ask("ROLLBACK AND CHAIN", ...this.settings, ...statements);
    await this.start(["COMMIT AND CHAIN"]);
  }

  /** Rolls back, and stays in a transaction. */
  async rewind(): Promise<void> {
    await this.ask(...this.rewound());
  }

  inbox(key: Key): PostgresInbox {
    return new PostgresInbox(this, key);
  }

  keepsSnapshot(): boolean {
    return rank(this.isolation) >= rank("repeatable read");
  }

  /** The statement has taken the snapshot, and must not be rolled back for a new one. */
  override noteRead(): void {
    this.snapshot = "work";
  }

  /** The guard takes the snapshot. So a branch that begins with LOCK or SET begins again, and gets its guard later. */
  before(statements: Scanned[]): string[] | undefined {
    if (this.hasLeftTransaction()) return void this.gate.note(this.noteLostGuard());
    const due: string[] = [];
    const [{ verb }] = statements;
    const isEarly = verb === "isolate" || (verb !== "other" && this.keepsSnapshot());
    if (this.snapshot === "guard" && isEarly && !this.gate.isUsed) due.push(...this.rewound());
    // A rollback to a savepoint would take the guard with it.
    if (!this.isGuarded && verb === "other" && !this.gate.savepoints.open.length) due.push(this.declaration());
    for (const statement of statements) {
      if (statement.verb === "other") this.snapshot = "work";
      else if (statement.verb === "isolate" && this.canSet(statement)) this.isolation = isolationIn(statement) ?? "";
      else if (statement.verb === "lock" && this.isTooLate(statement)) this.gate.note(LATE_LOCK);
    }
    return due.length ? due : undefined;
  }

  /** PREPARE would keep a SET or a RESET for the next user of the connection. */
  rewritten(statement: Scanned): string {
    const { verb, text, words, start } = statement;
    if (verb === "isolate") return this.canSet(statement) ? text : this.nothing;
    if (!changesSession(statement, "postgres") || this.source.lender?.isSingle) return text;
    if (words === "reset all ") {
      this.isReset = true;
      return text;
    }
    const scope = /^(re)?set\b\s*(session\s+(?!authorization\b|characteristics\b))?/i;
    const local = text.slice(0, start) + text.slice(start).replace(scope, "SET LOCAL ");
    if (!words.startsWith("reset ")) return local;
    return `${local}\n${/^reset (time zone|session authorization) /.test(words) ? "" : "TO "}DEFAULT`;
  }

  observe(error: unknown, code?: string): unknown {
    return code === "25P02" ? this.error(FAILED, error) : error;
  }

  protected async rollBack(): Promise<boolean> {
    const statements = [...(this.isOurs && !this.session.isInTransaction ? ["ROLLBACK"] : []), ...this.unfence];
    if (statements.length) await this.ask(...statements);
    return true;
  }

  protected override release(isUsable: boolean, isDone?: boolean): Promise<void> {
    return super.release(isUsable && !(this.isReset && this.session.close), isDone);
  }

  protected async discard(): Promise<void> {
    if (this.mayBeFormerPrimary && !this.gate.lost) await this.evict().catch(ignore);
    if (!this.session.isInTransaction) await this.session.query(["ROLLBACK"]);
  }

  /** Makes the pool drop the connection. If the server ends a session of pg that has no listener, the process ends too. */
  private async evict(): Promise<void> {
    const [session, taken, perhaps]: Native[] = [this.session, this.taken, this.perhapsTaken];
    const run = (sql: string) => session.query(session.isInTransaction ? ["ROLLBACK AND CHAIN", sql] : [sql]);
    if (taken?.unsafe) {
      // postgres.js 3 survives the end of a session only if no statement is running, and none follows.
      await run(`SET LOCAL ${IDLE} = 1`).then(() => this.ended, () => briefly(this.ended));
    } else if (taken) await taken.end();
    else if (!perhaps) await session[EVICT]?.();
    else if (Number(await run("SELECT pg_backend_pid()::text")) === perhaps.processID) await perhaps.end();
  }

  protected explain(_error: unknown, code?: string): string | undefined {
    if (!this.hasBegun) return code === "25P02" || code === "25001" ? ALREADY_OPEN : undefined;
    if (code !== "34000") return code === "25P02" ? FAILED : undefined;
    return this.noteLostGuard();
  }

  /** Recent versions of pg tell that a statement past the gate has ended the transaction. */
  private hasLeftTransaction(): boolean {
    return Object(this.taken ?? this.session.connection).getTransactionStatus?.() === "I";
  }

  /** Returns the mistake. Without the fence, other statements past the gate may have committed. */
  private noteLostGuard(): string {
    if (!this.unfence.length) this.entry.state.leak = `${this.entry.participant}: ${ROLLED_BACK}`;
    return ROLLED_BACK;
  }

  private async fence(): Promise<void> {
    // Behind a pooler, the driver knows another number, and a setting would stay behind for other clients.
    // pg-native shows no number, so it may be behind one. Such a client has what a pool's has: the gate and the guard.
    const isDirect = `pg_backend_pid() = ${Number(Object(this.session.connection).processID) || 0}`;
    const isDue = `${isDirect} AND current_setting('${READ_ONLY}') = 'off'`;
    // With NULL, `set_config` resets the setting, and returns the server's value.
    const both = `concat_ws(',', set_config('${READ_ONLY}', NULL, false), set_config('${READ_ONLY}', 'on', false))`;
    const set = await this.ask(`SELECT CASE WHEN ${isDue} THEN ${both} END WHERE ${IS_NEW}`);
    if (set === undefined) throw this.error(ALREADY_OPEN);
    // A session without a value of its own must follow the server's again, because an administrator may change that.
    if (set) this.unfence = [`SET ${READ_ONLY} = ${set === "off,on" ? "DEFAULT" : "off"}`];
  }

  /** `identity` is a query to check on the way. */
  private async start(opening: string[], identity?: string): Promise<void> {
    const { state, lock, isolation = this.session.isolation } = this.entry;
    const modes = [isolation && `ISOLATION LEVEL ${isolation}`, this.unfence.length && "READ WRITE"].filter(Boolean);
    const values = [
      "current_setting('transaction_isolation')",
      LOCK_TIMEOUT,
      state.step ? idleTimeout(state.step.millis) : "''",
      identity ? `(${identity})` : "''",
    ];
    const isOneMessage = opening[0] === "BEGIN" && "joinsStatements" in this.session;
    this.isOurs = true;
    const answer = await this.ask(
      ...opening,
      ...(modes.length ? [`SET TRANSACTION ${modes.join(", ")}`] : []),
      this.declaration(),
      `SELECT concat_ws(',', ${values.join(", ")})${isOneMessage ? ` WHERE ${IS_NEW}` : ""}`,
    ).catch((error) => (identity ? failIdentity(this, error) : Promise.reject(error)));
    if (answer === undefined) throw this.error(ALREADY_OPEN);
    const [level, timeout, idle, ...found] = answer.split(",");
    this.isolation = level;
    this.settings = [`SET LOCAL lock_timeout = '${timeout}'`, ...(idle ? [`SET LOCAL ${IDLE} = '${idle}'`] : [])];
    this.snapshot = "guard";
    this.hasBegun = true;
    if (identity) await compareIdentity(this, found.join(","));
    if (!lock) return;
    await this.ask(...this.rewound(), ...lock, this.declaration());
    this.snapshot = "work";
    if (this.hidesLocks()) this.strongLocks = (await this.ask(STRONG_LOCKS)) ?? "0";
  }

  /** Returns whether the commit was clean, or nothing if the library hides that. */
  private async commitWatched(statements: string[]): Promise<boolean | undefined> {
    this.commitStage ??= "sent";
    const hasWarning = await watchWarnings(this.taken ?? this.session.connection, () => this.end(...statements, "COMMIT"));
    this.commitStage = "succeeded";
    if (hasWarning !== undefined) return !hasWarning;
    return (await this.ask(HAS_STANDBY)) ? undefined : true;
  }

  private async end(...last: string[]): Promise<void> {
    // The library still ends its own transaction. Nothing that slips in before that may commit.
    const next = this.session.isInTransaction ? ["BEGIN READ ONLY"] : [];
    await this.ask(...(this.isGuarded ? [`CLOSE ${this.guard}`] : []), ...this.unfence, ...last, ...next);
  }

  private rewound(): string[] {
    this.isGuarded = false;
    this.snapshot = undefined;
    return ["ROLLBACK AND CHAIN", ...this.settings];
  }

  /** COMMIT evaluates a holdable cursor, and this one fails. After any end of the transaction, CLOSE fails. */
  private declaration(): string {
    this.isGuarded = true;
    return `DECLARE ${this.guard} CURSOR WITH HOLD FOR SELECT ('${GUARD_TEXT}, backend ' || pg_backend_pid()::text)::int`;
  }

  /** Whether a SET TRANSACTION comes in time, and does not lower the level. */
  private canSet(statement: Scanned): boolean {
    const isInTime = !this.snapshot && !this.gate.savepoints.open.length;
    return isInTime && rank(isolationIn(statement) ?? "") >= rank(this.isolation);
  }

  private hidesLocks(): boolean {
    return !this.session.showsStatements && this.keepsSnapshot();
  }

  private isTooLate({ words, text }: Scanned): boolean {
    if (!this.snapshot || !this.keepsSnapshot() || WEAK_LOCK.test(words)) return false;
    return !this.entry.lock?.some((one) => one.trim() === text.trim());
  }
}

/** A worker that hangs in a step loses its locks with its attempt. */
function idleTimeout(millis: number): string {
  const isLonger = `current_setting('${IDLE}')::interval NOT BETWEEN '1ms' AND '${millis}ms'`;
  return `CASE WHEN ${isLonger} THEN set_config('${IDLE}', '${millis}', true) ELSE '' END`;
}
