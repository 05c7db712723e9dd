// The table `triumvir_step`, whose SQL the cluster hands out.
// Drivers take no parameters from the package, so texts travel as hexadecimal digits.

import { randomUUID } from "node:crypto";
import type { Branch } from "../branches/branch";
import type { Source } from "../branches/source";
import type { Attempt, MarkerSql } from "../cluster/protocol";
import { levelOf } from "../cluster/released";
import { checkLevel } from "../cluster/saga-data";
import { serverCode, shown } from "../common/errors";
import { abortable } from "../common/waiting";
import { Undecided } from "./release";
import { isPostgres, type Side } from "./side";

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
  private templates: Record<string, MarkerSql> = {};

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

  /** Creates it if it is missing. */
  async findTable(): Promise<void> {
    const { source, cluster } = this.side;
    this.templates = await abortable(cluster.markerSql(levelOf(this.attempt)), this.expiry);
    this.table = tables.get(source) ?? (await this.lookForTable()) ?? (await this.createTable());
    tables.set(source, this.table);
  }

  /**
   * Inserts the marker, commits the branch, and makes sure that this is durable. That uses the branch's connection: a
   * library with hooks keeps it until the outcome is known, and its pool may have no other.
   */
  async commit(branch: Branch, { isRefusal, value }: Marker): Promise<void> {
    const { saga, step } = this.attempt;
    const values = { at_millis: this.local.at_millis, saga: hex(saga), step, refused: +isRefusal, value: hex(value) };
    // The insert of an old attempt has no id, and so fails before the COMMIT.
    const isClean = await branch.commitAndKeep(...this.sql(branch, "insert", values)).catch((cause) => {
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
    const [, refused, digits] = /^-?\d+,([01]),([\da-f]*)$/i.exec(found) ?? [];
    if (!refused) throw new TypeError(`the driver has returned ${shown(found)} in place of text`);
    const marker = { isRefusal: refused === "1", value: unhex(digits) };
    if (!marker.isRefusal) this.check(marker.value);
    return marker;
  }

  /** Deletes one batch, and returns whether more may be left. At READ COMMITTED, InnoDB locks no gaps. */
  async deleteExpired(signal: AbortSignal): Promise<boolean> {
    const values = { before_millis: this.local.expired_before_millis };
    if (!(await this.side.ask(signal, (branch) => this.sql(branch, "has_expired", values)))) return false;
    const statements = (branch: Branch) => this.sql(branch, "delete_expired", values);
    await this.side.ask(signal, statements).catch((error) => {
      if (!has(error, NEEDS_ROW_LOG)) throw error;
      return this.side.ask(signal, statements, "repeatable read");
    });
    return true;
  }

  /** Fills in the placeholders in one pass, because the table's name may look like one. */
  private sql(branch: Branch, name: keyof MarkerSql, more?: object): string[] {
    const values: Record<string, unknown> = { id: this.attempt.key, kind: this.attempt.saga.split("/")[0], ...more };
    const filled = (_: string, field: string) => {
      if (field === "table") return String(this.table);
      if (field in values && /^[\w.-]*$/.test(String(values[field]))) return `'${values[field]}'`;
      throw new Undecided(`the SQL of markers cannot have ${shown(values[field])} as {${field}}`);
    };
    return [this.templates[branch.database.kind][name]].flat().map((text) => text.replace(/\{(\w+)\}/g, filled));
  }

  /** Reads the marker. If it exists, a write ends the transaction: a standby server that has this has the marker, too. */
  private async confirmed(branch: Branch): Promise<string | undefined> {
    const found = await branch.ask(...this.sql(branch, "read"));
    if (found === undefined) return undefined;
    if (await branch.confirm(...this.sql(branch, "confirm", { random_id: randomUUID() }))) return found;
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
    const name = await this.side.ask(this.expiry, (branch) => this.sql(branch, "find"));
    return name && unhex(name);
  }

  /** This can fail if two workers do it at once. So only the table's absence afterwards counts. */
  private async createTable(): Promise<string> {
    let statements: string[] = [];
    const create = async (branch: Branch) => {
      statements = this.sql(branch, "create");
      if (!isPostgres(branch)) return void (await branch.ask(...statements));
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
