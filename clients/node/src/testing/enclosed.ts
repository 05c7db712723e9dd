// Work inside the open transaction of a test. Each branch is a savepoint, and nothing is prepared or committed.

import { Branch } from "../branches/branch";
import type { Native } from "../branches/driver";
import type { Inbox } from "../branches/inbox";
import { NOT_IN_XA } from "../branches/mistakes";
import type { BranchClass, Lender } from "../branches/source";
import { isolationIn, type Scanned } from "../branches/statements";
import { AlreadyDone, serverCode } from "../common/errors";
import type { Key } from "../common/receiving";
import { lenders, single } from "../drivers/lenders";
import { nativeDriver } from "../drivers/native";
import { shapeOf } from "../drivers/shapes";
import { knownSources } from "../drivers/sources";
import { isPostgres } from "../sagas/side";
import type { PassedBlock } from "../transaction/state";

const SAVEPOINT = "SAVEPOINT triumvir_test";
const [UNDO, KEEP] = [`ROLLBACK TO ${SAVEPOINT}`, `RELEASE ${SAVEPOINT}`];
const NO_TRANSACTION = /^(25P01|1305)$/;
// Outside an XA transaction, MariaDB and MySQL would end the test's transaction at these statements.
const ENDS =
  /^((create|drop) (?!temporary )|begin $|rollback (?!(work )?to )|set .*\bautocommit |(commit|start|alter|rename|truncate|lock|grant|revoke|analyze table|check|optimize|repair|flush) )/;

/** Returns what a client uses in place of its registered `database`. One transaction at a time gets `connection`. */
export function enclosed(name: string, database: Native, connection: object): object {
  const [usual, given] = [database?.$client ? undefined : shapeOf(database), shapeOf(connection)];
  if (!usual) throw new TypeError(`\`inside\`: ${name} must be registered as an object of pg, mysql2 or Knex`);
  if (given?.pool !== single || given.wire !== usual.wire) {
    throw new TypeError(`\`inside\`: ${name} needs one connection of the same driver, and no pool or promise`);
  }
  const queue: ((connection: object) => void)[] = [];
  const lender: Lender = {
    originals: lenders.get(given.core)?.originals,
    acquire: () => new Promise((resolve) => queue.push(resolve) === 1 && resolve(given.core)),
    release: () => (queue.shift(), queue[0]?.(given.core)),
  };
  const [driver, received] = [nativeDriver(usual.wire, lender, usual.wrap), new Set<string>()];
  const enclose = (base: BranchClass) => asSavepoint(base, received);
  knownSources.set(driver, { driver, origin: given.core, lender: { ...lender, isSingle: true }, enclose });
  return driver;
}

/** Refuses a block whose argument would take its work past the test's transaction at one of the databases `inside`. */
export function refusingAt(inside: ReadonlyMap<string, object>, usual: PassedBlock): PassedBlock {
  return async (state, participant, database, ...rest) => {
    for (const [name, registered] of inside) {
      if (name !== participant && registered !== database) continue;
      throw state.refuse(
        `${name} is inside a test's transaction, but a pool or a connection that is passed to \`at\` would really ` +
          `commit. Use the registered database, as in \`at("${name}", work)\`, or test without \`inside\``,
      );
    }
    return usual(state, participant, database, ...rest);
  };
}

/** `received` takes the place of the table of `once`, whose rows count only after a commit. */
function asSavepoint(base: typeof Branch, received: Set<string>): BranchClass {
  abstract class Enclosed extends base {
    private hasSavepoint = false;

    async begin(): Promise<void> {
      const { state, isolation = this.isolation, lock = [] } = this.entry;
      if (state.isForeign) throw this.error("`join` must prepare its work, which it cannot inside a test's transaction");
      // Without a transaction, MariaDB refuses only the second statement.
      await this.ask(SAVEPOINT, UNDO).catch((error) => {
        throw NO_TRANSACTION.test(serverCode(error) ?? "") ? this.error("the test has not sent BEGIN", error) : error;
      });
      [this.hasSavepoint, this.isolation] = [true, isolation];
      // It is too late for SET TRANSACTION.
      this.noteRead();
      if (lock.length) await this.ask(...lock);
    }

    before(statements: Scanned[]): undefined {
      for (const one of statements) {
        if (!isPostgres(this)) {
          if (/^(other|set|lock)$/.test(one.verb) && ENDS.test(one.words)) this.gate.note(NOT_IN_XA);
        } else if (one.verb === "isolate" && !this.gate.isUsed) this.isolation = isolationIn(one) ?? this.isolation;
      }
    }

    inbox(key: Key): Inbox {
      const take = async () => !received.has(key.join(" ")) || Promise.reject(new AlreadyDone(...key));
      return { take, preparedHolder: async () => undefined };
    }

    /** As a PREPARE, it notices a failed transaction and a deferred constraint. */
    async prepare(): Promise<string> {
      if (isPostgres(this)) await this.ask(`${SAVEPOINT}_end`, "SET CONSTRAINTS ALL IMMEDIATE", `${UNDO}_end`);
      return "false";
    }

    override async conclude(isCommitted: boolean): Promise<void> {
      if (isCommitted) {
        if (this.entry.once) received.add(this.entry.once.join(" "));
        await this.ask(KEEP).finally(() => this.giveBack());
      }
      await super.conclude(isCommitted);
    }

    protected async rollBack(): Promise<boolean> {
      if (this.hasSavepoint) await this.ask(UNDO, KEEP);
      return true;
    }
  }
  // The compiler does not know that `base` has the other abstract members.
  return Enclosed as unknown as BranchClass;
}
