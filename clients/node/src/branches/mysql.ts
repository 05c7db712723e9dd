// A branch in MariaDB or MySQL. The server itself refuses COMMIT and ROLLBACK in an XA transaction.

import { randomUUID } from "node:crypto";
import type { Identity } from "../cluster/protocol.js";
import { causes, serverCode } from "../common/errors.js";
import type { Key } from "../common/receiving.js";
import { ignore } from "../common/waiting.js";
import { Branch } from "./branch.js";
import { Galera, NO_XA } from "./galera.js";
import { checkIdentity, compareIdentity, dueIdentity } from "./identity.js";
import { MysqlInbox } from "./inbox.js";
import { ALREADY_OPEN, DEADLOCK, NOT_IN_XA, TEXT_PROTOCOL } from "./mistakes.js";
import { isAcknowledged, look } from "./semisync.js";
import { changesSession, endsWithoutXa, ofMysql, type Scanned } from "./statements.js";

const XA_FORMAT = 1414943281;
const NAME_MAX = 40;
// The errors of XA ROLLBACK that say that nothing is left: the id is unknown, or the server has rolled back itself.
const NOTHING_LEFT = [1397, 1402, 1613, 1614];
const TIMEOUT = "innodb_lock_wait_timeout";
const RESTORE = `SET ${TIMEOUT} = CAST(COALESCE(@triumvir_timeout, @@${TIMEOUT}) AS UNSIGNED)`;
// With this, MariaDB ends the session if its closing never arrives. The adapter may lack the right to do so.
const ENDS_SILENCE = "SET wait_timeout = 1, idle_write_transaction_timeout = 1";
// With a binary log, a crash of MariaDB turns `XA COMMIT … ONE PHASE` back into prepared work. So an XA transaction may
// end in that way only if its XA START has had this prefix, which fails with `HAS_BINARY_LOG` on such a server.
const UNLESS_BINARY_LOG = "/*M! SET STATEMENT sql_warnings = 2 * @@log_bin FOR */ ";
const HAS_BINARY_LOG = "1231";
// No database sees a deadlock that spans two of them. Only a timeout ends it. This replaces the server's default.
const shortened = (before: string) => `CAST(IF(${before} = 50, 5, ${before}) AS UNSIGNED)`;

export class Mysql extends Branch {
  readonly nothing = "DO 0";
  readonly incurable = /^(1020|1213)$/;
  /** The steps of a run share one id, and a replica with parallel appliers can fail if an XA id commits twice. */
  private readonly globalId = this.entry.state.step?.database ? randomUUID() : this.entry.state.id;
  private readonly xid = `'${this.globalId}','${this.entry.participant}',${XA_FORMAT}`;
  /** Otherwise the id may be in use: a request that was sent twice must not roll back the work of the first one. */
  private hasStarted = false;
  private hasTimeout = false;
  private isDirty = false;
  /** From a vote until its commit, the session may have prepared work, and a short idle timeout. */
  private isVoting = false;
  /** Takes the place of the XA transaction, if the branch is never prepared, and XA cannot commit it. */
  private galera?: Galera;

  async begin(): Promise<void> {
    if (this.entry.lock) throw new TypeError("`lock` is for PostgreSQL: an XA transaction cannot lock tables");
    const { session } = this;
    if (!this.entry.state.step?.database || dueIdentity(this)) await this.setUpSession();
    // XA START needs a session without a transaction.
    if (session.isInTransaction) await this.ask("ROLLBACK AND NO CHAIN");
    this.isolation = this.entry.isolation ?? session.isolation ?? this.isolation;
    await this.start();
  }

  /** With `isLocal`, the branch is never prepared. */
  async start(
    isolation = this.entry.isolation ?? this.session.isolation,
    isLocal = Boolean(this.entry.state.step?.database),
  ): Promise<void> {
    const { isDirty } = this;
    const start = `XA START ${this.xid}`;
    const prefix = isLocal || this.entry.state.onePhase ? UNLESS_BINARY_LOG : "";
    // A transaction that somebody has left open in the pool would make every later block fail.
    this.isDirty = true;
    this.galera = undefined;
    try {
      await this.ask(...(isolation ? [`SET TRANSACTION ISOLATION LEVEL ${isolation}`] : []), prefix + start);
    } catch (error) {
      this.hasBinaryLog = serverCode(error) === HAS_BINARY_LOG;
      if (isLocal && (this.hasBinaryLog || serverCode(error) === NO_XA)) this.galera = await Galera.start(this, isolation);
      else if (this.hasBinaryLog) await this.ask(start);
      else throw error;
    }
    [this.hasStarted, this.isDirty] = [true, isDirty];
  }

  async stop(): Promise<void> {
    if (this.galera) await this.galera.rollBack();
    else {
      // It fails after a deadlock.
      await this.ask(`XA END ${this.xid}`).catch(ignore);
      await this.expecting(`XA ROLLBACK ${this.xid}`, NOTHING_LEFT);
    }
    this.hasStarted = false;
  }

  /** Without `seconds`, it is the usual one again. */
  async setLockTimeout(seconds?: number): Promise<void> {
    await this.ask(`SET ${TIMEOUT} = ${seconds ?? shortened("@triumvir_timeout")}`);
  }

  async prepare(isPrompt: boolean): Promise<string> {
    const { participant, state } = this.entry;
    // The space says that the commit request follows at once.
    const name = isPrompt && participant.length < NAME_MAX ? `${participant} ` : participant;
    const values = `'${name}', '${state.id}', /*M! -connection_id() + */ 0`;
    // MariaDB lets others commit the branch only after its session has ended.
    const mustClose = this.database.isMariadb || this.mustClose();
    const last = [
      `INSERT INTO triumvir_branch (participant, txn, connection) VALUES (${values})`,
      ...(mustClose ? [] : [RESTORE]),
      `XA END ${this.xid}`,
      `XA PREPARE ${this.xid}`,
      ...(this.database.isMariadb ? [ENDS_SILENCE] : []),
    ];
    await this.askLingering(...this.joined(last));
    await this.release(!mustClose);
    return "true";
  }

  /** Prepares with the cluster's statements, in one message, and keeps the connection. */
  async vote(statements: string[]): Promise<void> {
    this.isVoting = true;
    await this.askLingering(...this.joined([RESTORE, ...statements]));
  }

  /** Commits what `vote` has prepared, in one message. */
  async commitVoted(statements: string[]): Promise<void> {
    await this.ask(...this.joined(statements));
    this.isVoting = false;
  }

  commitAndKeep(...statements: string[]): Promise<boolean> {
    const restore = this.hasTimeout ? [RESTORE] : [];
    const commit = this.galera?.commit ?? [`XA END ${this.xid}`, `XA COMMIT ${this.xid} ONE PHASE`];
    return isAcknowledged(this, async () => {
      if (this.galera) await this.galera.releaseGuard();
      const last = [...statements, ...restore, ...commit];
      const batch = this.entry.state.onePhaseId ? this.joined(last) : last;
      // If XA END fails in MySQL, the marker may have committed without the work. So settling must not follow.
      if (this.entry.state.onePhaseId && batch.length > 1) await this.askLingering(...batch.splice(0, batch.length - 1));
      this.commitStage ??= "sent";
      await this.askLingering(...batch);
      [this.hasStarted, this.commitStage] = [false, "succeeded"];
    });
  }

  beginAgain(): Promise<void> {
    return this.start("repeatable read", true);
  }

  async confirm(...writes: string[]): Promise<boolean> {
    await look(this);
    return this.commitAndKeep(...writes);
  }

  override giveBack(): Promise<void> {
    return this.release(!this.mustClose());
  }

  inbox(key: Key): MysqlInbox {
    return new MysqlInbox(this, key);
  }

  /** Returns the number of an expected error. */
  expecting(sql: string, expected: number[]): Promise<number | void> {
    return this.ask(sql).then(ignore, (error) => {
      const code = Number(serverCode(error));
      return expected.includes(code) ? code : Promise.reject(error);
    });
  }

  parse(sql?: string): Scanned[] {
    const all = ofMysql(sql);
    if (!this.galera) return all;
    return all.map((one) => (endsWithoutXa(one) ? { ...one, mistake: one.mistake ?? NOT_IN_XA } : one));
  }

  before(): undefined {
    return undefined;
  }

  rewritten(statement: Scanned): string {
    // The next user of the connection must not get this setting.
    if (changesSession(statement, "mariadb")) this.isDirty = true;
    return statement.verb === "isolate" ? this.nothing : statement.text;
  }

  override noteError(error: unknown): void {
    super.noteError(error);
    this.galera?.noteError(error);
  }

  observe(error: unknown, code?: string): unknown {
    const mistake = this.explain(error, code);
    if (!mistake) return error;
    this.gate.note(mistake, error);
    return this.error(mistake, error);
  }

  protected async rollBack(): Promise<boolean> {
    if (this.hasStarted) await this.stop();
    if (this.hasTimeout) await this.ask(RESTORE);
    return !this.mustClose();
  }

  /** The second statement lets the library notice the end, so that its pool drops the connection. */
  protected async discard(): Promise<void> {
    await this.session.query(["KILL CONNECTION_ID()"]).catch(ignore);
    await this.session.query([this.nothing]);
  }

  protected explain(error: unknown, code?: string): string | undefined {
    if (code === "1400" || (code === "1568" && !this.hasStarted)) return ALREADY_OPEN;
    if (code === "1295" && !this.hasStarted) return TEXT_PROTOCOL;
    if (code !== "1399") return undefined;
    return causes(error).some(({ message }) => /ROLLBACK ONLY/.test(message)) ? DEADLOCK : NOT_IN_XA;
  }

  private async setUpSession(): Promise<void> {
    const { session, database } = this;
    database.isMariadb ??= /MariaDB/.test((await this.ask("SELECT version()")) ?? "MariaDB");
    const identity = dueIdentity(this);
    // In MySQL without autocommit, reading the identity begins a transaction. So it gets one that the package can end.
    const isApart = identity && !database.isMariadb && !session.isInTransaction;
    if (isApart) await this.start();
    // A local step needs no lock timeout, because its one database sees its deadlocks.
    if (!this.entry.state.step?.database) {
      await this.setUp(identity);
      this.hasTimeout = true;
    } else if (identity) await checkIdentity(this, identity);
    if (isApart) await this.stop();
  }

  /** Sets the lock timeout. To save a round trip, that fails in another database: its subquery then has two rows. */
  private async setUp(identity?: Identity): Promise<unknown> {
    const set = `SET @triumvir_timeout = @@${TIMEOUT}, ${TIMEOUT} = ${shortened(`@@${TIMEOUT}`)}`;
    if (!identity) return this.ask(set);
    const isSame = `HEX((${identity.query})) <=> '${Buffer.from(identity.value).toString("hex").toUpperCase()}'`;
    return this.ask(`${set}, @triumvir_identity = (SELECT 1 UNION SELECT 2 FROM DUAL WHERE NOT (${isSame}))`).then(
      () => compareIdentity(this, identity.value),
      () => checkIdentity(this, identity).then(() => this.ask(set)),
    );
  }

  /** MariaDB takes them in one round trip, and stops at the first error. */
  private joined(statements: string[]): string[] {
    return this.database.isMariadb ? [`BEGIN NOT ATOMIC ${statements.join("; ")}; END`] : statements;
  }

  private mustClose(): boolean {
    return this.isVoting || (this.isDirty && !this.source.lender?.isSingle);
  }
}
