// The names of the application's mistakes.

export const GUARD_TEXT = "COMMIT inside a distributed transaction";
export const COMMITTED = `${GUARD_TEXT}. Remove it: the transaction commits at its end, in all databases`;
export const BEGUN = "a BEGIN inside the block has neither COMMIT nor ROLLBACK: an `await` may be missing";
export const UNFOLLOWED = "BEGIN, COMMIT or ROLLBACK in a cursor or a query with events. Send it as an ordinary query";
export const ISOLATION =
  "a transaction inside the block asks for a higher isolation level. Give it to the first `at` as the option `isolation`";
export const STARTED =
  "a savepoint cannot take back what was added meanwhile: start the saga after the inner transaction has ended";
export const OVERLAP =
  "a rollback to a savepoint would also undo concurrent work at this database. Run one after the other";
export const SHARED_SETTING =
  "a local setting of a transaction inside the block has also applied to concurrent work. Run one after the other";
export const AFTER_SETTING = "a COMMIT that ends a local setting must be the last statement of its query";
export const LEFT_OVER =
  "a statement comes after its block or inner transaction has failed. Wait for all of their work before they end";
export const OUTER_HANDLE =
  "an inner transaction has failed, and its rollback has also undone a statement of the handle outside it. " +
  "Send that statement before or after the inner transaction, or through its handle";
export const TEMPORARY_FUNCTION =
  "this `findOrCreate` needs a temporary function, which PostgreSQL cannot prepare. Use `findCreateFind`";
export const SAVED_BEFORE =
  "the retry saves an object that a failed attempt has changed, so a write could be lost or doubled. " +
  "Load or create the object inside the function of `transact`";
export const INCURABLE = "a conflict has ended this attempt, and only a retry of the whole transaction can succeed";
export const LATE_LOCK =
  "LOCK TABLE comes after the snapshot, so the transaction could read old rows. " +
  "Give the statement to the first `at` as the option `lock`";
export const TEXT_PROTOCOL =
  "MySQL cannot run XA as a prepared statement. With Prisma, give its adapter the option `useTextProtocol: true`";
export const ROLLED_BACK = "ROLLBACK inside a distributed transaction. To go on after an error, use a savepoint";
export const NOT_IN_XA =
  "COMMIT, ROLLBACK, BEGIN, XA or a change of the schema inside a distributed transaction. Remove it";
export const UNGUARDED =
  "a statement has ended the transaction of a local step, which this server cannot prevent. " +
  "Remove the COMMIT, the ROLLBACK or the change of the schema";
export const FAILED =
  "a statement in this block has failed, and the program went on. To go on after an error, use a savepoint";
export const DRIVER_FAILED = "a query has failed in the driver, and the program went on. Let that error pass";
export const DEADLOCK =
  "the server has rolled back after a deadlock, and the program went on. Let that error pass: then it is retried";
export const CLOSED = "the connection was closed or reset inside the block";
export const SHARED = "another block uses the same connection. Give each task and database its own, or use a pool";
export const ALREADY_OPEN =
  "the connection has an open transaction already. Commit it or roll it back before this block. " +
  "A test that rolls back its own transaction needs `TestServer`";
export const UNFINISHED = "the block ends before one of its queries, cursors or streams: an `await` is missing";
export const LATE = "the connection is used after its block has ended: an `await` may be missing";
export const OUTLIVES = "a statement from `prepare` could outlive the block: use `execute`";
export const EARLIER =
  "a write through a connection or a transaction from before this one, such as that of `@Transactional`, would commit " +
  "by itself. Send it through the handle that `at` gives, or use `independent`";
export const STRAY =
  "a query outside the block of its database, or past that block's handle, would commit by itself. " +
  "Send it through the handle that `at` gives, or use `independent`";
