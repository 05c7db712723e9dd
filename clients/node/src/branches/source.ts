// Where a branch gets its connection.

import type { Driver, Method, Native } from "./driver";

export interface Source {
  driver: Driver;
  /** The same object for all connections of one pool. */
  origin: object;
  lender?: Lender;
  kind?: string;
}

/** Where the connections of blocks come from. */
export interface Lender {
  /** Whether it is one connection, which the application can also reach without the handle. */
  isSingle?: boolean;
  /** Returns the caller's block, to which a query past the handle goes. Without this method, that is refused. */
  routes?(): { isOpen: boolean; lend(): Native } | undefined;
  /** Returns the handle on whose behalf a library is asking for a connection. */
  lent?(): Native;
  /** The connection's own methods, if they are replaced. */
  originals?: Record<string, Method>;
  acquire(): Promise<Native>;
  release(connection: Native, isClosed: boolean): void;
}
