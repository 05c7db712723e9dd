// Work inside the open transaction of a test. Each branch is a savepoint, and nothing is prepared or committed.

import { Branch } from "../branches/branch.js";
import type { Driver, Method, Native } from "../branches/driver.js";
import type { Inbox } from "../branches/inbox.js";
import { NOT_IN_XA } from "../branches/mistakes.js";
import type { BranchClass, Source } from "../branches/source.js";
import { endsWithoutXa, isolationIn, ofMysql, ofPostgres, type Scanned } from "../branches/statements.js";
import { AlreadyDone, NotPrepared, serverCode } from "../common/errors.js";
import type { Key } from "../common/receiving.js";
import { lenders, single } from "../drivers/lenders.js";
import { nativeDriver } from "../drivers/native.js";
import { type Shape, shapeOf } from "../drivers/shapes.js";
import { knownSources } from "../drivers/sources.js";
import { isPostgres } from "../markers/side.js";

const SAVEPOINT = "SAVEPOINT triumvir_test";
const [UNDO, KEEP] = [`ROLLBACK TO ${SAVEPOINT}`, `RELEASE ${SAVEPOINT}`];
const NO_TRANSACTION = /^(25P01|1305)$/;

const OVER = "the test has ended its transaction or stopped the server, and this work would really commit";

/** By the wrapped method `query` of a connection: the latest transaction of a test on it. */
const watchers = new WeakMap<Method, Outer>();

/** The transaction of a test. One branch at a time gets its connection. */
export class Outer {
  /** It takes the place of the table of `once`, whose rows count only after a commit. */
  readonly received = new Set<string>();
  /** The branch that has the connection. */
  holder?: Branch;
  /** Whether the transaction has ended under that branch. */
  isCut = false;
  private isClosed = false;
  private readonly given: Shape;
  private readonly originals: Record<string, Method> = {};
  private readonly queue: ((connection: object) => void)[] = [];
  private readonly drivers = new Map<object, Driver>();

  constructor(
    private readonly name: string,
    connection: object,
  ) {
    const given = shapeOf(connection);
    if (given?.pool !== single) throw new TypeError(`\`inside\`: ${name} needs one connection, and no pool or promise`);
    const { core, wire } = (this.given = given);
    for (const method of wire.methods) {
      const send = lenders.get(core)?.originals?.[method] ?? core[method];
      this.originals[method] = (...args) => (this.isCut ? wire.fail(args, new NotPrepared(OVER)) : send.apply(core, args));
    }
    if (!watchers.has(core.query)) watch(given);
    watchers.set(core.query, this);
  }

  /** Why a registered database cannot work on the connection. */
  misfit(database: Native): TypeError | undefined {
    if (!database?.$client && shapeOf(database)?.wire === this.given.wire) return undefined;
    return new TypeError(`\`inside\`: ${this.name} must be registered as an object of pg, mysql2 or Knex, with the connection's driver`);
  }

  /** Returns what a client uses in place of its registered `database`. */
  driverFor(database: object): Driver {
    const known = this.drivers.get(database);
    if (known) return known;
    const misfit = this.misfit(database);
    if (misfit) return { withSession: () => Promise.reject(misfit) };
    const source = this.sourceFor(shapeOf(database) as Shape);
    knownSources.set(source.driver, source);
    this.drivers.set(database, source.driver);
    return source.driver;
  }

  private sourceFor({ core: origin, pool, wrap }: Shape): Source {
    const [{ queue, originals }, { core, wire }] = [this, this.given];
    const acquire = () => new Promise((resolve) => queue.push(resolve) === 1 && resolve(core));
    const release = () => {
      [this.holder, this.isCut] = [undefined, this.isClosed];
      queue.shift();
      queue[0]?.(core);
    };
    const lender = { originals, acquire, release, isSingle: true };
    const driver = nativeDriver(wire, { ...lender, isSingle: pool === single }, wrap);
    return { driver, origin, lender, enclose: (base) => asSavepoint(base, this) };
  }

  /** The drivers send in order, so no statement of the holder can follow the end of the transaction. */
  cut(): void {
    this.holder?.gate.note(OVER);
    if (this.holder) this.isCut = true;
  }

  /** From now on, no branch reaches the connection. */
  close(): void {
    this.cut();
    this.isCut = this.isClosed = true;
  }
}

/** Notices the test's ROLLBACK or COMMIT. The gate lets none of a branch through. */
function watch({ core, wire }: Shape): void {
  const [{ query }, parse] = [core, wire.kind === "postgres" ? ofPostgres : ofMysql];
  const ends = ({ verb, words }: Scanned) => verb === "commit" || /^(commit|abort|rollback) (?!(\w+ )?to )/.test(words);
  core.query = function watching(...args: Native[]) {
    const statements = parse(args[0]?.text ?? args[0]?.sql ?? args[0]);
    if (statements.some(ends)) watchers.get(watching)?.cut();
    return query.apply(this, args);
  };
}

function asSavepoint(base: typeof Branch, outer: Outer): BranchClass {
  const { received } = outer;
  abstract class Enclosed extends base {
    private hasSavepoint = false;

    async begin(): Promise<void> {
      const { state, isolation = this.isolation, lock = [] } = this.entry;
      if (state.isForeign) throw this.error("`join` must prepare its work, which it cannot inside a test's transaction");
      outer.holder = this;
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
          if (endsWithoutXa(one)) this.gate.note(NOT_IN_XA);
        } else if (one.verb === "isolate" && !this.gate.isUsed) this.isolation = isolationIn(one) ?? this.isolation;
      }
    }

    inbox(key: Key): Inbox {
      const take = async () => !received.has(key.join(" ")) || Promise.reject(new AlreadyDone(...key));
      return { take, preparedHolder: async () => undefined };
    }

    /** As a PREPARE, it notices a failed transaction and a deferred constraint. */
    async prepare(): Promise<string> {
      this.gate.throwObstacle();
      if (isPostgres(this)) await this.ask(`${SAVEPOINT}_end`, "SET CONSTRAINTS ALL IMMEDIATE", `${UNDO}_end`);
      return "false";
    }

    override async conclude(isCommitted: boolean): Promise<void> {
      if (isCommitted) {
        if (this.entry.once) received.add(this.entry.once.join(" "));
        await this.finish(KEEP).finally(() => this.giveBack());
      }
      await super.conclude(isCommitted);
    }

    protected async rollBack(): Promise<boolean> {
      if (this.hasSavepoint) await this.finish(UNDO, KEEP);
      return true;
    }

    /** The end of the test's transaction takes the savepoint with it. */
    private finish(...statements: string[]): Promise<unknown> {
      return this.ask(...statements).catch((error) => outer.isCut || Promise.reject(error));
    }
  }
  // The compiler does not know that `base` has the other abstract members.
  return Enclosed as unknown as BranchClass;
}
