// Where a branch gets its connection.

import type { Database } from "../cluster/cluster.js";
import type { Branch, Entry } from "./branch.js";
import type { Driver, Method, Native } from "./driver.js";

export type BranchClass = new (entry: Entry, source: Source, database: Database) => Branch;

export interface Source {
  driver: Driver;
  /** The same object for all connections of one pool. */
  origin: object;
  lender?: Lender;
  kind?: string;
  /** If the connection is inside a test's transaction: returns a subclass whose work is only a savepoint. */
  enclose?(usual: BranchClass): BranchClass;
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
