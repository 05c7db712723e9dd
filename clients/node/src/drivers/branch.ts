// What the drivers have in common: a block reaches its connection only through a handle, which sees every call.

import { setImmediate } from "node:timers/promises";
import type { Visit } from "../block";
import { bound, outside, scopes } from "../context";
import { type Failure, NotPrepared } from "../errors";
import type { Key } from "../receiving";
import type { State } from "../state";
import { briefly, ignore } from "../waiting";
import type { Inbox } from "./inbox";
import { DRIVER_FAILED, LATE, ROLLED_BACK, SHARED, UNFINISHED } from "./mistakes";

/** An object of a driver. The package depends on none, not even for types. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type Native = any;
export type Method = (...args: Native[]) => Native;

export interface Driver {
  /** As the cluster names it. */
  kind: string;
  /** The methods of a connection that can change data, or end a transaction. */
  methods: string[];
  branch(visit: Visit, connection: Native, lender: Lender): Branch;
  /** Lets a call with these arguments fail in the way that its caller expects. */
  fail(args: Native[], error: unknown, state?: State): unknown;
}

/** Where the connections of blocks come from. */
export interface Lender {
  /** Whether it is one connection, which the application can also reach without the handle. */
  isSingle?: boolean;
  /** The connection's own methods, if they are replaced. */
  originals?: Record<string, Method>;
  acquire(): Promise<Native>;
  release(connection: Native, isClosed: boolean): void;
}

/** The connections that are in a block now. */
export const owners = new Map<object, Branch>();
/** A property that only handles have. */
export const IS_HANDLE = Symbol("handle");

/** The work of one block on one connection. */
export abstract class Branch {
  readonly handle: Native;
  /** Whether the application may still use the handle. */
  isActive = true;
  /** Called when the connection is free again. */
  onEnd = ignore;
  /** Whether there were queries whose end the handle does not see. */
  protected hasStreams = false;
  private pending = 0;
  private mistake?: { text: string; cause?: unknown };
  protected lost?: Error;
  // Without a listener, a lost connection would end the process.
  protected readonly onError = (error: Error) => (this.lost ??= error);

  constructor(
    readonly visit: Visit,
    protected readonly connection: Native,
    readonly lender: Lender,
  ) {
    if (owners.has(connection)) throw this.error(SHARED);
    owners.set(connection, this);
    connection.on("error", this.onError);
    this.handle = new Proxy(connection, {
      get: (target, name) => name === IS_HANDLE || (this.replacement(name) ?? target[name]),
    });
  }

  abstract begin(): Promise<void>;
  /** Sends the last statements, and gives the connection back. */
  abstract prepare(): Promise<void>;
  /** The fake's end, in place of `prepare`. */
  abstract commit(): Promise<void>;
  abstract inbox(key: Key): Inbox | undefined;
  /** Runs SQL of the package. Returns the first value of the last statement, if that has a row. */
  abstract ask(sql: string): Promise<string | undefined>;
  /** Returns whether the connection can be used again. */
  protected abstract rollBack(): Promise<boolean>;
  protected abstract close(): void;
  /** The handle's own method of this name. */
  protected abstract replacement(name: string | symbol): Method | undefined;
  /** The mistake for which `error` is the server's word. */
  protected abstract explain(error: Failure): string | undefined;

  /** Ends the application's work. Throws unless all of it has succeeded. */
  async seal(): Promise<void> {
    // A query builder needs some microtasks until a query that nobody awaits arrives here.
    if (!this.pending) await setImmediate();
    this.isActive = false;
    if (this.pending) this.note(UNFINISHED);
    else if (this.hasStreams && !(await briefly(this.ask("SELECT 1").catch(String)))) this.note(UNFINISHED);
    const obstacle = this.obstacle();
    if (obstacle) throw obstacle;
    // The fake sends no PREPARE, which would notice a failed transaction.
    if (this.visit.state.cluster.standIn) await this.ask("SELECT 1");
  }

  /** Rolls back, or closes the connection so that the server does. */
  async abandon(): Promise<void> {
    this.isActive = false;
    if (owners.get(this.connection) !== this) return;
    const isHopeless = this.lost || (this.pending && this.visit.state.isCancelled);
    this.end(!isHopeless && (await briefly(this.rollBack())) === true);
  }

  /** The error of a BEGIN that the block has not waited for. The application may have replaced it by its own. */
  lostBeforeBegin(): Error | undefined {
    return undefined;
  }

  error(mistake: string, cause?: unknown): NotPrepared {
    return new NotPrepared(`${this.visit.participant}: ${mistake}`, cause ? { cause } : undefined);
  }

  /** After this, the connection is never touched again. */
  protected end(isUsable: boolean): void {
    if (owners.get(this.connection) !== this) return;
    owners.delete(this.connection);
    const mustClose = !isUsable || this.lost !== undefined;
    outside(() => {
      if (mustClose) this.close();
      else this.connection.removeListener("error", this.onError);
      this.lender.release(this.connection, mustClose);
      this.onEnd();
    });
  }

  /** Calls the driver's own method. */
  protected call(name: string, ...args: unknown[]): Native {
    if (owners.get(this.connection) !== this) throw this.error(LATE);
    return (this.lender.originals?.[name] ?? this.connection[name]).apply(this.connection, args);
  }

  /** Sends a query of the package. */
  protected send(query: unknown): Promise<Native> {
    return new Promise((resolve, reject) => {
      this.call("query", query, (error: Failure | null, result: unknown) => {
        if (!error) return resolve(result);
        const mistake = this.explain(error);
        reject(mistake ? this.error(mistake, error) : (this.lost ?? error));
      });
    });
  }

  /** From now on, the block cannot succeed. */
  protected note(text: string, cause?: unknown): void {
    this.mistake ??= { text, cause };
  }

  /** Why a call of the application must not reach the server. `mistake` is the one that it makes itself. */
  protected refusal(mistake?: string): Error | undefined {
    if (!this.isActive) {
      const late = `${this.visit.participant}: ${LATE}`;
      // The caller may have kept the handle from an earlier transaction.
      scopes()[0]?.state.doom(late);
      return this.visit.state.refuse(late);
    }
    if (mistake) this.note(mistake);
    // No error yet: the application may be about to throw its own. The driver sends nothing in its place.
    return mistake === ROLLED_BACK ? undefined : this.obstacle();
  }

  /** Runs a query of the application, which counts as pending until its callback. */
  protected track(callback: Method, start: (done: Method) => unknown): unknown {
    let isPending = true;
    const settle = () => {
      if (isPending) this.pending--;
      isPending = false;
    };
    const inScope = bound(callback);
    this.pending++;
    try {
      return start((error, ...results) => {
        settle();
        // The server does not know of such a failure, and would prepare the rest.
        if (error && !error.severity && error.sqlState === undefined) this.note(DRIVER_FAILED, error);
        inScope(error && this.observe(error), ...results);
      });
    } catch (error) {
      settle();
      this.note(DRIVER_FAILED, error);
      throw error;
    }
  }

  /** Sees the error of one of the application's queries. Returns the error that it gets. */
  protected observe(error: Failure): Error {
    return error;
  }

  private obstacle(): Error | undefined {
    return this.mistake ? this.error(this.mistake.text, this.mistake.cause) : this.lost;
  }
}
