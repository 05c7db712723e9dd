// Carries the transaction and its block to the code that they call.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Branch } from "./branches/branch";
import { STRAY } from "./branches/mistakes";
import type { Task } from "./branches/savepoints";
import { shared } from "./shared";
import type { State } from "./state";

interface Scope {
  state: State;
  branch?: Branch;
  task?: Task;
  /** Whether it is a block at a registered mock, which has no branch. */
  isMock?: boolean;
}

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
