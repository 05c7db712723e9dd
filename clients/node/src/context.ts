// Carries the transaction and its block to the code that they call.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Branch } from "./branches/branch";
import { EARLIER, STRAY } from "./branches/mistakes";
import type { Task } from "./branches/savepoints";
import { onlyReads } from "./branches/statements";
import { shared } from "./shared";
import type { State } from "./state";

interface Scope {
  state: State;
  branch?: Branch;
  task?: Task;
  /** Whether it is a block at a registered mock, which has no branch. */
  isMock?: boolean;
}

/** A branch that is taking its connection. */
interface Opening {
  /** The last one that it has got from a guarded pool, or what else shows its warnings. */
  connection?: object;
}

/** By the empty list of scopes in which each runs. */
const openings = shared("openings", () => new WeakMap<object, Opening>());
const storage = shared("scopes", () => new AsyncLocalStorage<readonly Scope[] | undefined>());

/**
 * The scopes around the running code, the innermost first. A task that is left over from a transaction must not commit
 * its share unless that one has committed. So only a commit ends a scope.
 */
export function scopes(): Scope[] {
  return storage.getStore()?.filter(({ state }) => state.phase !== "committed") ?? [];
}

/** The caller's transaction. A saga's call promises no atomicity. */
export function around(): State | undefined {
  return scopes().find(({ state }) => !state.step?.isCall)?.state;
}

/** Throws inside a transaction, where a query past the block's handle would commit by itself. */
export function refuseStray(): void {
  const state = around();
  if (state) throw state.refuse(STRAY);
}

/** The error for a statement on a connection that the application has taken before the transaction. That may only read. */
export function earlierWrite(sql: unknown): Error | undefined {
  const state = around();
  return state && !onlyReads(sql) ? state.refuse(EARLIER) : undefined;
}

export function refuseEarlierWrite(sql: unknown): void {
  const refusal = earlierWrite(sql);
  if (refusal) throw refusal;
}

/** As `outside`. Until `work` calls `opened`, the connections that it takes are those of a branch. */
export function toOpen<R>(work: (opened: () => void) => R): R {
  const none: Scope[] = [];
  openings.set(none, {});
  return storage.run(none, work, () => void openings.delete(none));
}

export function opening(): Opening | undefined {
  const store = storage.getStore();
  return store && openings.get(store);
}

/** If the caller is opening a branch, `connection` shows the warnings of that branch. */
export function noteOpened(connection?: object): void {
  const branch = opening();
  if (branch && connection) branch.connection = connection;
}

export function inside<R>(scope: Scope, work: () => R): R {
  return storage.run([scope, ...scopes()], work);
}

/** Also for all that opens sockets or wakes a pool's other users: they would inherit the transaction. */
export function outside<R>(work: () => R): R {
  return storage.run(undefined, work);
}

/** Keeps the caller's scopes for a callback. A driver would call it in those of its socket. */
export function bound<A extends unknown[], R>(callback: (...args: A) => R): (...args: A) => R {
  const store = storage.getStore();
  return function (this: unknown, ...args) {
    return storage.run(store, () => callback.apply(this, args));
  };
}
