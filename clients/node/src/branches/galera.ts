// The transaction of a local step without XA: on Galera, and in MariaDB with a binary log. The server cannot refuse a
// COMMIT then, so a savepoint shows whether the transaction is still the one that has begun.

import { serverCode } from "../common/errors.js";
import { ignore } from "../common/waiting.js";
import type { Branch } from "./branch.js";
import { UNGUARDED } from "./mistakes.js";

/** The code with which Galera refuses XA START. */
export const NO_XA = "1235";
const NO_SAVEPOINT = "1305";
// With these errors, the server may roll back by itself. For a lock timeout, that depends on innodb_rollback_on_timeout.
const CONFLICT = /^(1020|1205|1206|1213)$/;
const GUARD = "SAVEPOINT triumvir_guard";
// Otherwise the statements that the driver has queued behind a deadlock would commit by themselves.
const FENCE = "SET @triumvir_autocommit = @@autocommit, autocommit = 0";
const UNFENCE = "SET autocommit = @triumvir_autocommit";

export class Galera {
  /** The statements that commit. They follow `releaseGuard`. */
  readonly commit = ["COMMIT AND NO CHAIN", UNFENCE];
  /** Whether only the application can have dropped the guard. */
  private isGuarded = true;

  private constructor(private readonly branch: Branch) {}

  static async start(branch: Branch, isolation?: string): Promise<Galera> {
    // This fails in a transaction that somebody has left open, which START TRANSACTION would commit.
    const set = `SET TRANSACTION ${isolation ? `ISOLATION LEVEL ${isolation}` : "READ WRITE"}`;
    await branch.ask(set, "START TRANSACTION", FENCE, GUARD);
    return new Galera(branch);
  }

  noteError(error: unknown): void {
    if (CONFLICT.test(serverCode(error) ?? "")) this.isGuarded = false;
  }

  async releaseGuard(): Promise<void> {
    const { branch } = this;
    this.isGuarded = false;
    await branch.ask(`RELEASE ${GUARD}`).catch((error) => {
      if (serverCode(error) !== NO_SAVEPOINT) throw error;
      branch.entry.state.leak = `${branch.entry.participant}: ${UNGUARDED}`;
      throw branch.error(UNGUARDED, error);
    });
  }

  async rollBack(): Promise<void> {
    // A function that fails may have committed, too.
    if (this.isGuarded) await this.releaseGuard().catch(ignore);
    await this.branch.ask("ROLLBACK AND NO CHAIN", UNFENCE);
  }
}
