// The work of one transaction at one database, on one connection: from BEGIN to PREPARE or ROLLBACK.

import type { Database } from "../cluster/cluster.js";
import { outside } from "../common/context.js";
import { NotPrepared, serverCode, shown } from "../common/errors.js";
import type { Key } from "../common/receiving.js";
import { briefly, ignore } from "../common/waiting.js";
import type { Session } from "./driver.js";
import type { Fate } from "./fate.js";
import { BranchGate } from "./gate.js";
import type { Inbox } from "./inbox.js";
import type { Locals } from "./locals.js";
import { LATE } from "./mistakes.js";
import { opening, toOpen } from "./scopes.js";
import { cancel, linger } from "./sockets.js";
import type { Source } from "./source.js";
import { Starving } from "./starving.js";
import type { Scanned } from "./statements.js";
import { isCongestion, noteErrorOfBlock } from "./transient.js";

// The library gets this in place of a result, so that it rolls back.
const NOT_COMMITTED = new Error("the distributed transaction is not known to be committed");
const READ_ONLY = /^(25006|1290|1792|1836)$/;

/** The checked arguments of a block. */
export interface Entry {
  state: Fate;
  participant: string;
  isolation?: string;
  lock?: readonly string[];
  once?: Key;
}

export abstract class Branch {
  readonly gate = new BranchGate(this);
  session!: Session;
  /** The connection below the session's library, if that has it from a guarded pool. */
  protected taken?: object;
  /** The same for a driver of the application, which may have used another pool on the way. */
  protected perhapsTaken?: object;
  protected mayBeFormerPrimary = false;
  /** The isolation level that the branch is known to have, at least. */
  isolation = "read committed";
  /** Whether its work was rolled back, so that the transaction must be retried. */
  hasLostWork = false;
  /** Whether a start has met MariaDB with a binary log. It finds out only for a commit without the cluster. */
  hasBinaryLog = false;
  /** How far its first commit has come. After `succeeded`, no error means that the server has rolled back. */
  commitStage?: "sent" | "succeeded";
  /** Settles when the library has its connection back. */
  ended: Promise<unknown> = Promise.resolve();
  /** A statement without effect. */
  abstract readonly nothing: string;
  /** Matches the codes of the errors that only a new transaction can cure. */
  abstract readonly incurable: RegExp;
  /** Only PostgreSQL has settings that end with a transaction. */
  readonly locals?: Locals;
  /** Settles the driver's `work`. */
  private readonly held = Promise.withResolvers<void>();
  private readonly starving = new Starving(this);
  private hasAsked = false;
  private isReleased = false;
  private hasLibraryLeft = false;
  private hasEnded = false;
  private abandoned?: Promise<void>;
  /** How many calls of `ask` have no answer yet. */
  private asking = 0;
  /** The call of `askLingering` that has none yet. */
  private lingering?: Promise<unknown>;

  constructor(
    public entry: Entry,
    readonly source: Source,
    public database: Database,
  ) {
    this.held.promise.catch(ignore);
  }

  abstract begin(): Promise<void>;
  /** Sends the last statements, and gives the connection back. Returns the JSON for `prepared` in the part. */
  abstract prepare(isPrompt: boolean): Promise<string>;
  /**
   * Commits if `statements` succeed, and keeps the connection. Returns whether the commit is *clean*: it also succeeds if
   * somebody cancels its wait for the synchronous standby server.
   */
  abstract commitAndKeep(...statements: string[]): Promise<boolean>;
  /** After a commit, begins a transaction whose first query sees all that is committed and nothing else. */
  abstract beginAgain(): Promise<void>;
  /** As `commitAndKeep`, for writes whose only purpose is to follow what the branch has seen to the standby server. */
  abstract confirm(...writes: string[]): Promise<boolean>;
  abstract inbox(key: Key): Inbox;
  abstract parse(sql?: string): Scanned[];
  /** What to send for a statement that controls no savepoint. */
  abstract rewritten(statement: Scanned): string;
  /** Returns the error that the application gets for the failure of its statement. */
  abstract observe(error: unknown, code?: string): unknown;
  /** Returns whether the connection can be used again. */
  protected abstract rollBack(): Promise<boolean>;
  /** Makes sure that no transaction stays open on a connection that the driver cannot close. */
  protected abstract discard(): Promise<unknown>;
  /** The mistake for which an error is the server's word. */
  protected abstract explain(error: unknown, code?: string): string | undefined;

  /** The statements of the package that must precede these of the application. */
  abstract before(statements: Scanned[]): string[] | undefined;

  /** A statement has read that the gate has not followed. */
  noteRead(): void {}

  /** Takes a connection. If the branch is abandoned meanwhile, that goes back at once. */
  async open(mustGiveWay?: (waited: number) => boolean): Promise<void> {
    const opened = Promise.withResolvers<void>();
    const work = (session: Session) => {
      if (!this.isReleased) this.session = session;
      opened.resolve();
      return this.held.promise;
    };
    const run = async (stopOpening: () => void) => {
      const own = opening();
      const begun = (session: Session) => {
        stopOpening();
        if (this.source.driver === this.source.origin) this.perhapsTaken = own?.connection;
        else this.taken = own?.connection;
        return work(session);
      };
      try {
        await this.source.driver.withSession(begun, this.gate);
      } finally {
        stopOpening();
      }
    };
    const ended = toOpen(run).then(
      () => {
        this.hasEnded = true;
        if (!this.session) opened.reject(new TypeError("the driver has not called `work`"));
      },
      (error) => {
        noteErrorOfBlock(error);
        opened.reject(error);
        this.hasLibraryLeft = true;
        if (!this.isReleased) this.gate.lose(error);
        else if (this.session?.hasHooks && error !== NOT_COMMITTED && this.entry.state.phase === "committed") {
          this.entry.state.cluster.warn(`${this.entry.participant}: an after-commit hook has failed: ${shown(error)}`);
        }
      },
    );
    const taken = opened.promise.then(() => void (this.session && (this.ended = ended)));
    await this.starving.limit(taken, mustGiveWay);
    this.entry.state.opened.add(this.entry.participant);
  }

  /** Ends the application's work. Throws unless all of it has succeeded. */
  async seal(): Promise<void> {
    if (this.session.beforePrepare) {
      this.gate.throwObstacle();
      await this.gate.block(() => this.session.beforePrepare?.());
    }
    await this.gate.seal();
  }

  /** Commits in place of `prepare`, if `statements` succeed. */
  async commit(...statements: string[]): Promise<void> {
    await this.commitAndKeep(...statements);
    await this.giveBack();
  }

  /** Gives the connection back after a commit or a vote. It is closed if others could not use it. */
  giveBack(): Promise<void> {
    return this.release(true);
  }

  /** Closes the connection during or after a commit that may have succeeded. A library with hooks waits for `conclude`. */
  cutOff(): Promise<void> {
    return this.release(false);
  }

  /** Rolls back, or closes the connection so that the server does. */
  abandon(): Promise<void> {
    this.gate.close();
    return (this.abandoned ??= (async () => {
      const isHopeless = this.gate.lost || (this.gate.isBusy && this.entry.state.isCancelled);
      if (!this.session) this.isReleased = true;
      if (!this.isReleased) {
        const rolledBack = () => this.gate.idle().then(() => this.rollBack());
        const isClean = !isHopeless && (await briefly(rolledBack())) === true;
        await this.release(isClean && !this.mayBeFormerPrimary, false);
      }
      // Without `close`, the connection goes back only when its statement has ended.
      if (this.session?.close ? !this.lingering : !isHopeless) await this.conclude(false);
    })());
  }

  /** Ends the wait for a connection, or for statements of the package if the driver can close their connection. */
  interrupt(reason: Error): void {
    if (this.isReleased || (this.session && !this.session.close)) return;
    if (this.session) this.gate.lose(reason);
    void this.abandon();
  }

  /** Tells the library the outcome, and waits for its end. */
  async conclude(isCommitted: boolean): Promise<void> {
    if (!this.session || this.session.hasHooks) this.settle(isCommitted);
    if (!this.hasEnded) await briefly(this.ended);
  }

  /** Runs SQL of the package. Returns the first value of the last statement, if that has a row. */
  async ask(...statements: string[]): Promise<string | undefined> {
    if (this.isReleased) throw this.error(LATE);
    if (this.gate.lost) throw this.gate.lost;
    this.asking++;
    try {
      const answer = outside(async () => this.session.query(statements));
      const value = await (this.hasAsked ? answer : this.starving.limit(answer));
      // A commit also succeeds if `close` has cancelled its wait.
      if (this.isReleased && this.session.close) throw this.error(LATE);
      return value === undefined ? undefined : String(value ?? "");
    } catch (error) {
      this.noteError(error);
      const mistake = this.explain(error, serverCode(error));
      throw mistake ? this.error(mistake, error) : (this.gate.lost ?? error);
    } finally {
      this.asking--;
      this.hasAsked = true;
    }
  }

  /** A pool must not keep a connection to a read-only server, because a new one may reach the new primary. */
  noteError(error: unknown): void {
    noteErrorOfBlock(error);
    if (isCongestion(error)) this.entry.state.waitedAt = this.entry.participant;
    if (!this.source.lender?.isSingle && READ_ONLY.test(serverCode(error) ?? "")) this.mayBeFormerPrimary = true;
  }

  /** As `ask`, for a wait that cannot be cancelled. Until it ends, the connection keeps its place in the pool. */
  protected askLingering(...statements: string[]): Promise<unknown> {
    return (this.lingering = this.ask(...statements).finally(() => (this.lingering = undefined)));
  }

  /** Before the branch begins again. If it has work, that is lost. */
  async giveUpWork(): Promise<void> {
    if (!this.gate.isUsed && !this.gate.blocks) return;
    this.hasLostWork = true;
    this.gate.close();
    await this.gate.idle();
  }

  error(mistake: string, cause?: unknown): NotPrepared {
    return new NotPrepared(`${this.entry.participant}: ${mistake}`, cause ? { cause } : undefined);
  }

  /** After this, the connection is never touched again. */
  protected async release(isUsable: boolean, isDone = true): Promise<void> {
    if (this.isReleased) return;
    this.isReleased = true;
    const { session } = this;
    const giveBack = () => void ((!session.hasHooks || !isDone) && this.settle(isDone));
    if (isUsable && !this.gate.lost) return giveBack();
    const closed = outside(() => (session.close ? this.close() : this.discard()).catch(ignore)).then(giveBack);
    if ((session.close || isDone) && !this.lingering) await briefly(closed);
  }

  /** Leaves no session behind that waits for the standby server. */
  private async close(): Promise<void> {
    const { session } = this;
    const isBusy = this.asking > 0 || this.gate.isBusy;
    if (this.lingering) await linger(session.connection, this.lingering);
    else if (isBusy && this.database.kind === "postgres") await briefly(cancel(session.connection));
    await briefly(Promise.resolve(session.close?.()));
  }

  private settle(isCommitted: boolean): void {
    // postgres.js 3 would still send ROLLBACK, on a connection that it has given to others since its loss.
    if (this.hasLibraryLeft) return;
    if (isCommitted) this.held.resolve();
    else this.held.reject(NOT_COMMITTED);
  }
}
