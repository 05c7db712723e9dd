// The names of the application's mistakes.

export const GUARD_TEXT = "COMMIT inside a distributed transaction";
export const COMMITTED = `${GUARD_TEXT}. Remove it: the transaction commits at its end, in all databases`;
export const BEGUN =
  "BEGIN or `.transaction()` inside a distributed transaction. Remove it: the block is a transaction already";
export const ROLLED_BACK = "ROLLBACK inside a distributed transaction. To go on after an error, use a savepoint";
export const NOT_IN_XA =
  "COMMIT, ROLLBACK, BEGIN, XA or a change of the schema inside a distributed transaction. Remove it";
export const FAILED =
  "a statement in this block has failed, and the program went on. To go on after an error, use a savepoint";
export const DRIVER_FAILED = "a query has failed in the driver, and the program went on. Let that error pass";
export const DEADLOCK =
  "the server has rolled back after a deadlock, and the program went on. Let that error pass: then it is retried";
export const CLOSED = "the connection was closed or reset inside the block";
export const SHARED = "another block uses the same connection. Give each task and database its own, or use a pool";
export const ALREADY_OPEN =
  "the connection has an open transaction already. Commit it or roll it back before this block";
export const UNFINISHED = "the block ends before one of its queries, cursors or streams: an `await` is missing";
export const LATE = "the connection is used after its block has ended: an `await` may be missing";
export const OUTLIVES = "a statement from `prepare` could outlive the block: use `execute`";
export const STRAY =
  "a query outside the block of its database would commit by itself. Move it into `at` and await it there, " +
  "or use `independent`";
