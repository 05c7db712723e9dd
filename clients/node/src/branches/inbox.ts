// `once`: a block begins with a row for its message in the table `triumvir_received`.
//
// The row commits with the transaction. Until then, its *holder* has a lock on it, and other deliveries wait. So only a
// committed row means `AlreadyDone`. A holder that stays prepared has probably died, and is aborted. That is always safe:
// the cluster aborts nothing that is committed.
//
// A committed row can be visible before the standby server has it. After a failover, its transaction could still be
// aborted. So a write of our own must reach the standby server before the message counts as done.

import { createHash, randomUUID } from "node:crypto";
import { ABORT_PATIENCE } from "../cluster/cluster.js";
import { checkedId } from "../common/checks.js";
import { AlreadyDone, Conflict, serverCode } from "../common/errors.js";
import type { Key } from "../common/receiving.js";
import { Backoff, ignore } from "../common/waiting.js";
import type { Branch } from "./branch.js";
import type { Mysql } from "./mysql.js";
import type { Postgres } from "./postgres.js";

// For how many milliseconds a holder may stay prepared. It may be only slow, so each abort makes the next wait for the
// same message longer by a factor. Otherwise slow consumers could abort each other for ever.
const GRACE = 2000;
const GRACE_FACTOR = 4;
const POSTGRES_TABLE =
  'CREATE TABLE IF NOT EXISTS triumvir_received (consumer text COLLATE "C", id text COLLATE "C", ' +
  "at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (consumer, id))";
const MYSQL_TABLE =
  "CREATE TABLE IF NOT EXISTS triumvir_received (consumer varchar(255), id varchar(255), txn char(36) NOT NULL, " +
  "at datetime NOT NULL, PRIMARY KEY (consumer, id), INDEX (at)) ENGINE InnoDB CHARSET ascii COLLATE ascii_bin";
const MYSQL_INSERT = "INSERT INTO triumvir_received (consumer, id, txn, at) VALUES";
const MAY_NOT_CREATE =
  "the table for `once` is missing, and this user may not create it. Create it, and grant SELECT and INSERT on it: ";
// The errors of MariaDB and MySQL.
const [DUPLICATE, DENIED, NO_TABLE, LOCK_TIMEOUT, DEADLOCK] = [1062, 1142, 1146, 1205, 1213];

// By message: how often this process has aborted its holder, or was aborted as one.
const aborts = new Map<string, number>();
const ABORTS_MAX = 10_000;
// The PostgreSQL participants where the table was seen.
const withTable = new Set<string>();

const abortsOf = (key: Key) => aborts.get(key.join(" ")) ?? 0;
const rowOf = ([consumer, id]: Key) => `triumvir_received WHERE consumer = '${consumer}' AND id = '${id}'`;
const lockOf = (...names: string[]) => createHash("sha256").update(names.join(" ")).digest().readBigUInt64BE() >> 1n;

/** The row of one message in the database of one branch. */
export interface Inbox {
  /** Tries to become the holder, without a long wait. */
  take(): Promise<boolean>;
  /** The id of the holder's transaction, if it is prepared. */
  preparedHolder(): Promise<string | undefined>;
}

export function countAbort(key: Key): void {
  if (aborts.size >= ABORTS_MAX) aborts.clear();
  aborts.set(key.join(" "), abortsOf(key) + 1);
}

/** Makes the branch the holder of its message, or throws `AlreadyDone`. */
export async function takeMessage(branch: Branch, key: Key): Promise<void> {
  const { state, participant } = branch.entry;
  const inbox = branch.inbox(key);
  // A rollback to one of them would take the row with it.
  for (const savepoint of branch.gate.savepoints.open) savepoint.isShared = true;
  const { cluster } = state;
  const until = performance.now() + cluster.patience;
  const backoff = new Backoff(10, 250);
  // By holder: when to abort it.
  const due: Record<string, number> = {};
  while (!(await inbox.take())) {
    if (performance.now() > until) {
      throw new Conflict(`${participant}: another transaction still works on the message ${key[1]}`);
    }
    const holder = await inbox.preparedHolder();
    if (holder === state.id) throw branch.error(`this transaction has prepared its work for ${key[1]} already`);
    const now = performance.now();
    if (holder && now >= (due[holder] ??= now + GRACE * GRACE_FACTOR ** abortsOf(key))) {
      // The other databases ask the cluster by themselves. An error says nothing about our own transaction.
      const limits = { patience: ABORT_PATIENCE, signal: state.signal };
      const outcome = await cluster.abort(checkedId(holder), [participant], limits).catch(ignore);
      if (outcome) due[holder] = until;
      if (outcome === "aborted") {
        cluster.warn(`aborted ${holder}, which stayed prepared with the message ${key[1]}`);
        countAbort(key);
      }
    }
    await backoff.pause(state.signal);
  }
  if (branch.hasLostWork) throw new Conflict(`${participant}: the earlier blocks were rolled back to take the message`);
}

/** Throws `AlreadyDone` if `confirm` has had a clean commit. */
function alreadyDone(branch: Branch, key: Key, confirm: () => Promise<boolean>): Promise<never> {
  return branch.gate.endWith(async () => {
    if (await confirm()) throw new AlreadyDone(...key);
    const text = `${branch.entry.participant}: the standby server may lack the row of the message ${key[1]}`;
    throw new Conflict(text, { answer: {} });
  });
}

/** The holder also has an advisory lock: a statement can try that without an error, and `pg_locks` shows it. */
export class PostgresInbox implements Inbox {
  private readonly lock: bigint;

  constructor(
    private readonly branch: Postgres,
    private readonly key: Key,
  ) {
    this.lock = lockOf(branch.entry.participant, ...key);
  }

  async take(): Promise<boolean> {
    const { branch, key } = this;
    const { participant } = branch.entry;
    const ifLocked = `WHERE pg_try_advisory_xact_lock(${this.lock})`;
    branch.noteRead();
    if (!withTable.has(participant)) {
      if (await branch.ask("SELECT 1 WHERE to_regclass('triumvir_received') IS NULL")) await this.create();
      withTable.add(participant);
      branch.noteRead();
    }
    const insert =
      `WITH taken AS (INSERT INTO triumvir_received (consumer, id) SELECT '${key[0]}', '${key[1]}' ${ifLocked} ` +
      "ON CONFLICT (consumer, id) DO NOTHING RETURNING 1) SELECT 1 FROM taken";
    const isTaken = await branch.ask(insert).catch((error) => {
      if (serverCode(error) !== "42P01") throw error;
      withTable.delete(participant);
      throw new Conflict(`${participant}: the table triumvir_received is gone`);
    });
    if (isTaken || !(await branch.ask(`SELECT 1 FROM ${rowOf(key)}`))) return Boolean(isTaken);
    return alreadyDone(branch, key, async () => {
      await branch.rewind();
      // The user need not have the right to delete. A commit also waits after a write that was rolled back.
      const write = `INSERT INTO triumvir_received (consumer, id) VALUES ('', '${randomUUID()}')`;
      return branch.confirm("SAVEPOINT triumvir_write", write, "ROLLBACK TO SAVEPOINT triumvir_write");
    });
  }

  /** A prepared transaction keeps its advisory locks, and has no process. */
  preparedHolder(): Promise<string | undefined> {
    return this.branch.ask(`
      SELECT split_part(x.gid, '/', 3) FROM pg_locks l
      JOIN pg_locks own ON own.virtualtransaction = l.virtualtransaction AND own.pid IS NULL
      JOIN pg_prepared_xacts x ON x.transaction = own.transactionid
      WHERE l.locktype = 'advisory' AND l.pid IS NULL AND l.objsubid = 1
        AND l.classid = ${this.lock >> 32n} AND l.objid = ${this.lock & 0xffffffffn}
        AND x.database = current_database() AND starts_with(x.gid, 'triumvir/')`);
  }

  /** Commits the table at once. In a prepared transaction, it would block all other consumers. */
  private async create(): Promise<void> {
    // IF NOT EXISTS alone fails if two do it at once.
    const alone = `DO 'BEGIN PERFORM pg_advisory_xact_lock(${lockOf("triumvir_received")}); END'`;
    await this.branch.commitAlone(alone, POSTGRES_TABLE).catch((error) => {
      throw serverCode(error) === "42501" ? this.branch.error(MAY_NOT_CREATE + POSTGRES_TABLE, error) : error;
    });
  }
}

/** The row names its holder, and a dirty read shows it. For that read, the branch begins again. */
export class MysqlInbox implements Inbox {
  constructor(
    private readonly branch: Mysql,
    private readonly key: Key,
  ) {}

  async take(): Promise<boolean> {
    const { branch, key } = this;
    const values = `'${key[0]}', '${key[1]}', '${branch.entry.state.id}', utc_timestamp()`;
    const insert = `${MYSQL_INSERT} (${values})`;
    await branch.setLockTimeout(1);
    const failure = await branch.expecting(insert, [DUPLICATE, NO_TABLE, LOCK_TIMEOUT, DEADLOCK]);
    if (failure === DUPLICATE) {
      // The user need not have the right to delete. This row belongs to no consumer, and has expired already.
      const row = `'', '${randomUUID()}', '${branch.entry.state.id}', '2000-01-01'`;
      return alreadyDone(branch, key, async () => {
        await branch.stop();
        await branch.start(undefined, true);
        return branch.confirm(`${MYSQL_INSERT} (${row})`);
      });
    }
    if (failure) await branch.giveUpWork();
    if (failure === NO_TABLE) {
      await branch.stop();
      if (await branch.expecting(MYSQL_TABLE, [DENIED])) throw branch.error(MAY_NOT_CREATE + MYSQL_TABLE);
      await branch.start();
      return this.take();
    }
    if (!failure) await branch.setLockTimeout();
    return !failure;
  }

  async preparedHolder(): Promise<string | undefined> {
    const { branch } = this;
    await branch.stop();
    await branch.start("read uncommitted");
    let holder = await branch.ask(`SELECT txn FROM ${rowOf(this.key)}`);
    if (holder) {
      // It is inserted just before XA PREPARE. Without the right to read it, every holder counts as prepared.
      const marker = `triumvir_branch WHERE participant = '${branch.entry.participant}' AND txn = '${checkedId(holder)}'`;
      const ifDenied = (error: unknown) => (Number(serverCode(error)) === DENIED ? holder : Promise.reject(error));
      // A database that has only had one-phase commits may lack that table.
      const ifMissing = (error: unknown) =>
        branch.entry.state.onePhase && Number(serverCode(error)) === NO_TABLE ? undefined : Promise.reject(error);
      holder = await branch.ask(`SELECT txn FROM ${marker}`).catch(ifDenied).catch(ifMissing);
    }
    await branch.stop();
    await branch.start();
    return holder;
  }
}
