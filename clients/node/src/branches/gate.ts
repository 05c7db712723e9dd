// Every statement of the application passes the gate of its branch, which refuses, rewrites and follows it.

import { setImmediate } from "node:timers/promises";
import { finished } from "../common/checks.js";
import { causes, serverCode, shown } from "../common/errors.js";
import { briefly, ignore } from "../common/waiting.js";
import type { Branch } from "./branch.js";
import type { Gate, StatementDetails } from "./driver.js";
import type { Fate } from "./fate.js";
import * as mistakes from "./mistakes.js";
import { type Passage, type Savepoint, Savepoints, type Task } from "./savepoints.js";
import { inside, scopes } from "./scopes.js";
import { isolationIn, nameIn, rank, type Scanned } from "./statements.js";
import { noteErrorOfBlock, noteRefusedLock } from "./transient.js";

const WRITE = /^\s*(insert|update|delete|merge)\b/i;

const maySet = ({ verb, text }: Scanned) => verb === "set" || verb === "isolate" || /set_config/i.test(text);
const isRollback = ({ verb, mistake }: Scanned) => verb.startsWith("rollback") || mistake === mistakes.ROLLED_BACK;

export class BranchGate implements Gate {
  readonly savepoints = new Savepoints();
  /** How many blocks run. Without one, the handle is refused. */
  blocks = 0;
  /** Whether the application has sent anything. */
  isUsed = false;
  /** Whether an INSERT, UPDATE, DELETE or MERGE is known to have succeeded. */
  hasWritten = false;
  /** Whether a statement may have changed the role or the access mode. */
  hasSet = false;
  /** How many streams the application has begun to read, and neither finished nor closed. */
  openStreams = 0;
  /** Whether there were queries whose end the gate does not see. */
  private hasStreams = false;
  lost?: Error;
  private isClosed = false;
  private clock = 0;
  private readonly pending = new Map<Passage, Promise<unknown> | undefined>();
  private mistake?: { text: string; cause?: unknown };
  /** The first statement that has failed. A rollback to an earlier savepoint takes it back. */
  private failure?: { text: string; cause: unknown; at: number };
  /** The package's own statements, for which those of the application wait. */
  private ahead?: Promise<unknown>;

  /** Rejects when the package has ended the transaction. No statement of the application is sent after it is set. */
  private ending?: Promise<never>;

  constructor(private readonly branch: Branch) {}

  get state(): Fate {
    return this.branch.entry.state;
  }

  get isOpen(): boolean {
    return !this.isClosed && this.blocks > 0;
  }

  get isBusy(): boolean {
    return this.pending.size > 0;
  }

  /** Runs a block, which may use the handle. */
  async block<R>(work: () => R): Promise<Awaited<R>> {
    this.blocks++;
    try {
      return await this.task((task) => ((task.isBlock = true), work()));
    } finally {
      this.blocks--;
    }
  }

  run<R>(
    sql: string | undefined,
    send: (replacement?: string) => PromiseLike<R>,
    { connection, values }: StatementDetails = {},
  ): Promise<R> {
    const passage: Passage = { at: ++this.clock, task: this.currentTask(), connection };
    if (Array.isArray(values)) passage.values = values;
    const result = this.pass(passage, sql, send);
    if (this.pending.has(passage)) this.pending.set(passage, result);
    // The transaction fails even if nobody awaits this.
    return this.branch.entry.state.reported(result);
  }

  /** With `isBlock`, it stands for no transaction. */
  savepoint<R>(work: () => R, isolation?: string, isBlock = false): Promise<Awaited<R>> {
    const control = (sql: string) => this.run(sql, (replacement = sql) => this.branch.ask(replacement));
    return this.task(async (task): Promise<Awaited<R>> => {
      if (isolation && !this.provides(isolation)) this.note(mistakes.ISOLATION);
      await control("BEGIN");
      if (isBlock) delete this.savepoints.open.find(({ passage }) => passage.task === task)?.former;
      try {
        const result = await finished(work, undefined);
        await control("COMMIT");
        return result;
      } catch (error) {
        // A library may send several statements for one call.
        do await this.idle();
        while (this.isBusy);
        const rolledBack = control("ROLLBACK");
        // A statement that follows the ROLLBACK would commit.
        task.hasFailed = true;
        await rolledBack.catch(ignore);
        throw error;
      }
    });
  }

  check(sql?: string, connection?: object): void {
    const passage = { at: ++this.clock, task: this.currentTask(), connection };
    this.refuseLate(passage);
    this.savepoints.cover(passage);
    if (this.ending) this.note(mistakes.LATE);
    if (this.controls(sql)) this.note(mistakes.UNFOLLOWED);
    this.throwObstacle();
    this.isUsed = this.hasStreams = true;
    this.hasSet ||= this.branch.parse(sql).some(maySet);
    this.branch.noteRead();
  }

  /** As `check`. Returns a function that takes the stream's error, and returns the one for the application. */
  follow(connection?: object): (error: unknown) => unknown {
    this.check(undefined, connection);
    const at = this.clock;
    return (error) => this.observe(error, undefined, at);
  }

  /** Whether `sql` begins or ends a transaction. */
  controls(sql?: string): boolean {
    return this.branch.parse(sql).some(({ verb, mistake }) => mistake || /^(begin|commit|rollback)$/.test(verb));
  }

  /** Notes a mistake that the application makes now, and returns its error. */
  refusal(text: string): Error {
    this.note(text);
    return this.branch.error(text);
  }

  /** From now on, the branch cannot succeed. */
  note(text: string, cause?: unknown): void {
    this.mistake ??= { text, cause };
  }

  readonly lose = (error: Error): void => {
    noteErrorOfBlock(error);
    this.lost ??= error;
  };

  /** Sees the error of one of the application's statements. Returns the error that it gets. */
  observe(error: unknown, sql?: string, at = this.clock): unknown {
    const { branch } = this;
    branch.noteError(error);
    noteRefusedLock(error, sql);
    const code = serverCode(error);
    this.failure ??= { text: code ? mistakes.FAILED : mistakes.DRIVER_FAILED, cause: error, at };
    if (branch.incurable.test(code ?? "")) {
      // It has no cause, which would keep the application's own loop of retries going.
      this.note(`${mistakes.INCURABLE}: ${shown(causes(error).at(-1))}`);
      branch.entry.state.lose(`${branch.entry.participant}: ${mistakes.INCURABLE}`, error);
    }
    return branch.observe(error, code);
  }

  async idle(): Promise<void> {
    while (this.pending.size) await Promise.allSettled(this.pending.values());
  }

  throwObstacle(): void {
    const found = this.mistake ?? (this.lost ? undefined : this.failure);
    if (found) throw this.branch.error(found.text, found.cause);
    if (this.lost) throw this.lost;
  }

  /** Ends the application's work. Throws unless all of it has succeeded. */
  async seal(): Promise<void> {
    // A query builder needs some microtasks until a query that nobody awaits arrives here.
    this.blocks++;
    if (!this.isBusy) await setImmediate();
    this.blocks--;
    this.close();
    if (this.isBusy || this.openStreams) this.note(mistakes.UNFINISHED);
    else if (this.hasStreams && !(await briefly(this.branch.ask("SELECT 1").catch(String)))) {
      this.note(mistakes.UNFINISHED);
    }
    this.throwObstacle();
    if (this.savepoints.open.some(({ isBegin }) => isBegin)) throw this.branch.error(mistakes.BEGUN);
  }

  /** Lets `end` have the connection alone. Statements of blocks that still run get its error. */
  endWith(end: () => Promise<never>): Promise<never> {
    return (this.ending = Promise.allSettled(this.pending.values()).then(end));
  }

  close(): void {
    this.isClosed = true;
  }

  /** The innermost block around the running code. */
  currentBlock(): Task | undefined {
    let task = this.currentTask();
    while (task && !task.isBlock) task = task.parent;
    return task;
  }

  private currentTask(): Task | undefined {
    return scopes().find(({ branch }) => branch === this.branch)?.task;
  }

  private async task<R>(work: (task: Task) => R): Promise<Awaited<R>> {
    const { branch } = this;
    const task: Task = { parent: this.currentTask(), born: ++this.clock };
    try {
      return await inside({ state: branch.entry.state, branch, task }, () => finished(work, task));
    } catch (error) {
      task.hasFailed = true;
      throw error;
    } finally {
      task.isOver = true;
    }
  }

  private async pass<R>(
    passage: Passage,
    sql: string | undefined,
    send: (replacement?: string) => PromiseLike<R>,
  ): Promise<R> {
    this.refuseLate(passage);
    if (this.ending) return this.ending;
    const statements = this.branch.parse(sql);
    const due = this.mistake || this.failure ? undefined : this.branch.before(statements);
    if (due) this.sendAhead(() => this.branch.ask(...due));
    const { replacement, target } = this.admit(passage, statements);
    this.isUsed = true;
    this.hasSet ||= statements.some(maySet);
    this.pending.set(passage, undefined);
    const { ahead } = this;
    const restored = passage.restore && Promise.withResolvers<void>();
    if (restored) this.ahead = restored.promise;
    try {
      if (ahead) await ahead;
      const result = await send(replacement);
      this.hasWritten ||= WRITE.test(statements[0].text);
      if (passage.restore) await passage.restore();
      if (target && this.failure && this.failure.at > target.passage.at) this.failure = undefined;
      return result;
    } catch (error) {
      if (target) this.note(mistakes.FAILED, this.failure?.cause ?? error);
      throw this.observe(error, sql, passage.at);
    } finally {
      passage.answered = ++this.clock;
      this.pending.delete(passage);
      restored?.resolve();
    }
  }

  private sendAhead(send: () => Promise<unknown>): void {
    (this.ahead = Promise.resolve(this.ahead).then(send)).catch(ignore);
  }

  private refuseLate({ task }: Passage): void {
    // What is left over from a task that was rolled back must not commit.
    while (task && !task.hasFailed) task = task.parent;
    if (this.isOpen && !task) return;
    const { participant, state } = this.branch.entry;
    const late = `${participant}: ${this.isOpen ? mistakes.LEFT_OVER : mistakes.LATE}`;
    // The caller may have kept the handle from an earlier transaction.
    scopes()[0]?.state.doom(late);
    throw state.refuse(late);
  }

  /** Throws, or returns what to send in place of the statements, and the savepoint to which they roll back. */
  private admit(passage: Passage, statements: Scanned[]): { replacement?: string; target?: Savepoint } {
    const [first] = statements;
    // These undo nothing by themselves.
    if (statements.some(({ verb }) => verb !== "commit" && verb !== "release")) this.savepoints.cover(passage);
    if (!isRollback(first)) this.throwObstacle();
    let target: Savepoint | undefined;
    const texts = statements.map((statement) => {
      if (statement.mistake) this.note(statement.mistake);
      if (passage.restore) this.note(mistakes.AFTER_SETTING);
      if (!statement.verb.startsWith("rollback")) return this.rewritten(passage, statement);
      const savepoint = this.rollBack(passage, statement);
      target ??= savepoint;
      return savepoint?.isBegin ? `ROLLBACK TO SAVEPOINT ${savepoint.name}` : statement.text;
    });
    // No error yet: the application may be about to throw its own.
    if (this.mistake && !this.lost && statements.some(isRollback)) return { replacement: this.branch.nothing };
    if (this.mistake || this.lost) this.throwObstacle();
    return { replacement: texts.some((text, i) => text !== statements[i].text) ? texts.join(";") : undefined, target };
  }

  private rewritten(passage: Passage, statement: Scanned): string {
    const { savepoints, branch } = this;
    const { verb, text } = statement;
    const isolation = verb === "begin" || verb === "isolate" ? isolationIn(statement) : undefined;
    if (isolation && !this.provides(isolation)) this.note(mistakes.ISOLATION);
    switch (verb) {
      case "begin": {
        const name = `triumvir_${++this.clock}`;
        savepoints.add(name, true, passage, this.pending.keys());
        return `SAVEPOINT ${name}`;
      }
      case "commit": {
        const begun = savepoints.begun(passage);
        if (!begun) this.note(mistakes.COMMITTED);
        else if (begun.former?.size) {
          if (!savepoints.isOwn(begun)) this.note(mistakes.SHARED_SETTING);
          passage.restore = branch.locals?.ending(begun.former);
        }
        return begun && savepoints.commit(begun) ? `RELEASE SAVEPOINT ${begun.name}` : branch.nothing;
      }
      case "savepoint":
        savepoints.add(nameIn(statement), false, passage, this.pending.keys());
        return text;
      case "release": {
        const named = savepoints.named(nameIn(statement));
        if (named) savepoints.release(named);
        return text;
      }
      default:
        for (const read of branch.locals?.follow(statement, passage.values) ?? []) this.sendAhead(read);
        return branch.rewritten(statement);
    }
  }

  private rollBack(passage: Passage, statement: Scanned): Savepoint | undefined {
    const { savepoints } = this;
    const isWhole = statement.verb === "rollback";
    const savepoint = isWhole ? savepoints.begun(passage) : savepoints.named(nameIn(statement));
    if (!savepoint) return void (isWhole && this.note(mistakes.ROLLED_BACK));
    if (!savepoints.isOwn(savepoint)) this.note(mistakes.OVERLAP);
    // A block with `savepoint` has no `former`. It reports that itself, with its error as the cause.
    if (savepoint.hasStart && (savepoint.former || !savepoint.isBegin)) {
      this.state.doom(`${this.branch.entry.participant}: ${mistakes.STARTED}`, this.failure?.cause);
    }
    savepoints.release(savepoint);
    if (!isWhole) savepoints.open.push({ ...savepoint, guests: new Set() });
    return savepoint;
  }

  private provides(isolation: string): boolean {
    return rank(isolation) <= rank(this.branch.isolation);
  }
}
