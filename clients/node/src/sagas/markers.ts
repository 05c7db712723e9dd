// The table `triumvir_step`. Drivers take no parameters from the package, so texts travel as hexadecimal digits.

import { randomUUID } from "node:crypto";
import { serverCode, shown } from "../base/errors";
import type { Branch } from "../branches/branch";
import { DURABLE } from "../branches/postgres";
import type { Source } from "../branches/source";
import type { Attempt } from "../cluster/protocol";
import { checkLevel, DAY, word } from "../cluster/saga-data";
import { Undecided } from "./release";
import { isPostgres, type Side } from "./side";

// The loser of a race must fail. CREATE INDEX IF NOT EXISTS would wait for a paused step, and block all others.
const POSTGRES_TABLE = [
  'CREATE TABLE triumvir_step (id text COLLATE "C" PRIMARY KEY, kind text COLLATE "C" NOT NULL, ' +
    "at_millis bigint NOT NULL, saga text NOT NULL, step text NOT NULL, refused boolean NOT NULL, value text NOT NULL)",
  "CREATE INDEX triumvir_step_age ON triumvir_step (kind, at_millis)",
];
const MYSQL_TABLE =
  "CREATE TABLE IF NOT EXISTS triumvir_step (id char(36) CHARSET ascii PRIMARY KEY, kind varchar(64) NOT NULL, " +
  "at_millis bigint NOT NULL, saga text NOT NULL, step varchar(64) NOT NULL, refused boolean NOT NULL, " +
  "value mediumtext NOT NULL, INDEX (kind, at_millis)) ENGINE InnoDB CHARSET utf8mb4 COLLATE utf8mb4_bin";
const POSTGRES_SCHEMA =
  "SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = to_regclass('triumvir_step')";
const MYSQL_SCHEMA =
  "SELECT HEX(table_schema) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'triumvir_step'";
const BATCH = 500;
// With a binary log of statements, InnoDB refuses writes at READ COMMITTED.
const NEEDS_ROW_LOG = /^1665$/;
const [DENIED, NO_TABLE, NO_ID] = [/^(42501|1044|1142)$/, /^(42P01|1146)$/, /^(23502|1048)$/];

export interface Marker {
  isRefusal: boolean;
  /** The result as JSON, or `>` and the commit's object `step`, or the reason. */
  value: string;
}

/** The table's name with its schema: a step may change the search path, and its marker must not follow. */
const tables = new WeakMap<Source, string>();

const hex = (text: string) => Buffer.from(text).toString("hex");
const unhex = (digits: string) => Buffer.from(digits, "hex").toString();
const has = (error: unknown, codes: RegExp) => codes.test(serverCode(error) ?? "");

/** The table, as one attempt sees it. */
export class Markers {
  /** Is set by `findTable`. */
  table?: string;
  /** The marker whose COMMIT has succeeded in this attempt. It need not be durable. */
  committed?: Marker;

  constructor(
    readonly side: Side,
    private readonly attempt: Attempt,
    private readonly expiry: AbortSignal,
  ) {}

  get local(): NonNullable<Attempt["local"]> {
    const { local, key } = this.attempt;
    const isValid = local && [local.at_millis, local.expired_before_millis].every(Number.isSafeInteger);
    if (isValid && /^[\da-f-]{36}$/.test(key)) return local;
    throw new Undecided(`the cluster has not handed out ${this.attempt.step} as a local step`);
  }

  private get kind(): string {
    return word("a saga's kind", this.attempt.saga.split("/")[0]);
  }

  /** Creates it if it is missing. */
  async findTable(): Promise<void> {
    const { source } = this.side;
    this.table = tables.get(source) ?? (await this.lookForTable()) ?? (await this.createTable());
    tables.set(source, this.table);
  }

  /**
   * Inserts the marker, commits the branch, and makes sure that this is durable. That uses the branch's connection: a
   * library with hooks keeps it until the outcome is known, and its pool may have no other.
   */
  async commit(branch: Branch, { isRefusal, value }: Marker): Promise<void> {
    const { key, saga, step } = this.attempt;
    const at = this.local.at_millis;
    const [isYoung, text] = isPostgres(branch)
      ? [
          `extract(epoch FROM clock_timestamp()) * 1000 < ${at + DAY} AND ${DURABLE}`,
          (one: string) => `convert_from(decode('${hex(one)}', 'hex'), 'UTF8')`,
        ]
      : [`UNIX_TIMESTAMP() * 1000 < ${at + DAY}`, (one: string) => `_utf8mb4 x'${hex(one)}'`];
    // Without an id, the insert of an old attempt fails before the COMMIT.
    const id = `CASE WHEN ${isYoung} THEN '${key}' END`;
    const values = [id, `'${this.kind}'`, at, text(saga), text(step), isRefusal, text(value)].join(", ");
    const isClean = await branch.commitAndKeep(this.insert(values)).catch((cause) => {
      if (!has(cause, NO_ID)) throw cause;
      throw new Undecided(`${this.side.name}: by the database's clock, the attempt is more than a day old`, { cause });
    });
    this.committed = { isRefusal, value };
    if (!isClean) {
      await branch.beginAgain();
      if (!(await this.confirmed(branch))) throw new Undecided(`${this.side.name}: the committed marker is gone`);
    }
    await branch.giveBack();
  }

  /** Commits the marker alone. */
  write(marker: Marker): Promise<void> {
    return this.side.run(this.expiry, (branch) => branch.begin().then(() => this.commit(branch, marker)));
  }

  /** Returns the marker if it exists. Throws unless it is durable. */
  async read(): Promise<Marker | undefined> {
    const work = async (branch: Branch) => {
      // The first query sees the same at both levels. With a binary log of statements, InnoDB writes only at this one.
      if (!isPostgres(branch)) branch.entry = { ...branch.entry, isolation: "repeatable read" };
      await branch.begin();
      const found = await this.confirmed(branch);
      if (found !== undefined) await branch.giveBack();
      return found;
    };
    const found = await this.side.run(this.expiry, work, "read committed").catch((error) => {
      if (has(error, NO_TABLE)) tables.delete(this.side.source);
      throw error;
    });
    if (found === undefined) return undefined;
    if (!/^[rd][\da-f]*$/i.test(found)) throw new TypeError(`the driver has returned ${shown(found)} in place of text`);
    const marker = { isRefusal: found[0] === "r", value: unhex(found.slice(1)) };
    if (!marker.isRefusal) this.check(marker.value);
    return marker;
  }

  /** Deletes one batch, and returns whether more may be left. At READ COMMITTED, InnoDB locks no gaps. */
  async deleteExpired(signal: AbortSignal): Promise<boolean> {
    const { table } = this;
    const expired = `${table} WHERE kind = '${this.kind}' AND at_millis < ${this.local.expired_before_millis}`;
    const batch = `${expired} ORDER BY at_millis LIMIT ${BATCH}`;
    const gone = `DELETE FROM ${table} WHERE id = ANY (ARRAY(SELECT id FROM ${batch})) RETURNING 1`;
    const statements = (isPostgres: boolean) =>
      isPostgres
        ? [`WITH gone AS (${gone}) SELECT count(*)::text FROM gone`]
        : [`DELETE FROM ${batch}`, "SELECT ROW_COUNT()"];
    const count = await this.side.ask(signal, statements).catch((error) => {
      if (!has(error, NEEDS_ROW_LOG)) throw error;
      return this.side.ask(signal, statements, "repeatable read");
    });
    return Number(count) >= BATCH;
  }

  private insert(values: string): string {
    return `INSERT INTO ${this.table} (id, kind, at_millis, saga, step, refused, value) VALUES (${values})`;
  }

  /** Reads the marker. If it exists, a write ends the transaction: a standby server that has this has the marker, too. */
  private async confirmed(branch: Branch): Promise<string | undefined> {
    const value = isPostgres(branch) ? "encode(convert_to(value, 'UTF8'), 'hex')" : "HEX(value)";
    const both = `concat(CASE WHEN refused THEN 'r' ELSE 'd' END, ${value})`;
    const found = await branch.ask(`SELECT ${both} FROM ${this.table} WHERE id = '${this.attempt.key}'`);
    if (found === undefined) return undefined;
    const id = `'${randomUUID()}'`;
    const insert = this.insert(`${id}, '${this.kind}', 0, '-', '-', false, 'null'`);
    if (await branch.confirm(insert, `DELETE FROM ${this.table} WHERE id = ${id}`)) return found;
    throw new Undecided(`${this.side.name}: the standby server may lack the marker: the wait for it ended early`);
  }

  /** The value becomes part of a request as it is. */
  private check(value: string): void {
    JSON.parse(value.replace(/^>/, ""));
    if (!value.startsWith(">")) return;
    if (!/^>\s*\{\s*"/.test(value)) throw new TypeError(`the marker holds no choice: ${shown(value)}`);
    checkLevel("the choice in the marker", this.attempt);
  }

  private async lookForTable(): Promise<string | undefined> {
    let isQuoted = false;
    const schema = await this.side.ask(this.expiry, (isPostgres) => {
      isQuoted = isPostgres;
      return [isPostgres ? POSTGRES_SCHEMA : MYSQL_SCHEMA];
    });
    return schema && `${isQuoted ? schema : `\`${unhex(schema).replaceAll("`", "``")}\``}.triumvir_step`;
  }

  /** This can fail if two workers do it at once. So only the table's absence afterwards counts. */
  private async createTable(): Promise<string> {
    let statements = POSTGRES_TABLE;
    const create = async (branch: Branch) => {
      if (!isPostgres(branch)) return void (await branch.ask(...(statements = [MYSQL_TABLE])));
      await branch.begin();
      await branch.commit(...statements);
    };
    const cause = await this.side.run(this.expiry, create).catch((error: unknown) => error);
    const table = await this.lookForTable();
    if (table) return table;
    const why = has(cause, DENIED)
      ? `this user may not create it. Create it, and grant SELECT, INSERT and DELETE on it: ${statements.join("; ")}`
      : `cannot be created: ${shown(cause)}`;
    throw new Undecided(`${this.side.name}: the table for local steps is missing, and ${why}`, { cause });
  }
}
