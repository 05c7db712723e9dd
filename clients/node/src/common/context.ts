// The asynchronous context, which holds the scopes of the running code.

import { AsyncLocalStorage } from "node:async_hooks";
import { shared } from "./shared.js";

export const storage = shared("scopes", () => new AsyncLocalStorage<readonly object[] | undefined>());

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
