// Carries the transaction and its block to the code that they call.

import { storage } from "../common/context.js";
import { shared } from "../common/shared.js";
import type { Branch } from "./branch.js";
import type { Fate } from "./fate.js";
import { EARLIER, STRAY } from "./mistakes.js";
import type { Task } from "./savepoints.js";
import { onlyReads } from "./statements.js";

interface Scope {
  state: Fate;
  branch?: Branch;
  task?: Task;
}

/** A branch that is taking its connection. */
interface Opening {
  /** The last one that it has got from a guarded pool, or what else shows its warnings. */
  connection?: object;
}

/** By the empty list of scopes in which each runs. */
const openings = shared("openings", () => new WeakMap<object, Opening>());
/** The transactions that wait for independent work, by the empty list of scopes in which that runs. */
const suspended = shared("suspended transactions", () => new WeakMap<object, Fate | undefined>());

/**
 * The scopes around the running code, the innermost first. A task that is left over from a transaction must not commit
 * its share unless that one has committed. So only a commit ends a scope.
 */
export function scopes(): Scope[] {
  return (storage.getStore() as Scope[] | undefined)?.filter(({ state }) => state.phase !== "committed") ?? [];
}

/** The caller's transaction. A saga's call promises no atomicity. */
export function around(): Fate | undefined {
  return scopes().find(({ state }) => !state.step?.isCall)?.state;
}

/** The open transaction that may be waiting for the caller, also if that is independent of it. */
export function waitingAround(): Fate | undefined {
  const state = around() ?? suspended.get(storage.getStore() ?? []);
  return state?.phase === "open" ? state : undefined;
}

/** As `outside`, for work of the application. */
export function independently<R>(work: () => R): R {
  const none: Scope[] = [];
  suspended.set(none, waitingAround());
  return storage.run(none, work);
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

/** Notes the start of a saga in the open savepoints of the caller's tasks. */
export function noteStart(state: Fate): void {
  for (const { branch, task } of scopes().filter((scope) => scope.state === state)) {
    for (const savepoint of branch?.gate.savepoints.open ?? []) savepoint.hasStart ||= savepoint.passage.task === task;
  }
}

export function inside<R>(scope: Scope, work: () => R): R {
  return storage.run([scope, ...scopes()], work);
}
