// The types of what blocks get.

import type { Driver, Native } from "../branches/driver.js";

/** A connection for a pool, and otherwise the object itself. */
type ConnectionOf<D> = D extends { getConnection(): Promise<infer C> }
  ? C
  : D extends { getConnection(callback: (error: Native, connection: infer C) => Native): void }
    ? C
    : D extends { totalCount: number; connect(callback: (error: Native, client: infer C, done: Native) => void): void }
      ? NonNullable<C>
      : D;

/**
 * What a block at a registered database gets: a connection for a pool, the `EntityManager` for TypeORM, the
 * `Transaction` for Sequelize, and otherwise an object like the registered one.
 */
export type HandleOf<D> = 0 extends 1 & D
  ? Native
  : D extends Driver<infer H>
    ? H
    : D extends Record<"createQueryRunner", unknown> & Record<"manager", infer M>
      ? M
      : D extends Record<"getQueryInterface", unknown> & Record<"transaction", (options?: Native) => Promise<infer T>>
        ? T
        : ConnectionOf<D>;

/** The registered databases of a client, by the names of their participants, if their types are not known. */
export type Databases = Native;
