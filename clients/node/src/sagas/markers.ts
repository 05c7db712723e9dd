// The table `triumvir_step`, whose SQL the cluster hands out. Texts travel as hexadecimal digits.

import type { Branch } from "../branches/branch.js";
import type { Source } from "../branches/source.js";
import type { Attempt, MarkerSql } from "../cluster/protocol.js";
import { shown } from "../common/errors.js";
import { abortable } from "../common/waiting.js";
import type { Side } from "../markers/side.js";
import { DENIED, has, MarkerTable, NO_ID, NO_TABLE, unhex } from "../markers/table.js";
import { Undecided } from "./release.js";

export interface Marker {
  isRefusal: boolean;
  /** The result as JSON, or `>` and the commit's object `step`, or the reason. */
  value: string;
}

const tables = new WeakMap<Source, string>();

const hex = (text: string) => Buffer.from(text).toString("hex");

/** The table, as one attempt sees it. */
export class Markers extends MarkerTable {
  /** The marker whose COMMIT has succeeded in this attempt. It need not be durable. */
  committed?: Marker;
  protected templates: Record<string, MarkerSql> = {};

  constructor(
    side: Side,
    private readonly attempt: Attempt,
    private readonly expiry: AbortSignal,
  ) {
    super(side);
  }

  get local(): NonNullable<Attempt["local"]> {
    const { local, key } = this.attempt;
    const isValid = local && [local.at_millis, local.expired_before_millis].every(Number.isSafeInteger);
    if (isValid && /^[\da-f-]{36}$/.test(key)) return local;
    throw new Undecided(`the cluster has not handed out ${this.attempt.step} as a local step`);
  }

  /** Creates it if it is missing. */
  async findTable(): Promise<void> {
    const { side, expiry } = this;
    const { source, cluster } = side;
    this.templates = await abortable(cluster.markerSql(), expiry);
    this.table = tables.get(source) ?? (await this.lookForTable(expiry)) ?? (await this.createTable(expiry));
    tables.set(source, this.table);
  }

  /** Inserts the marker, commits the branch, and makes sure that this is durable. */
  async commit(branch: Branch, { isRefusal, value }: Marker): Promise<void> {
    const { saga, step } = this.attempt;
    const values = { at_millis: this.local.at_millis, saga: hex(saga), step, refused: +isRefusal, value: hex(value) };
    // The insert of an old attempt has no id, and so fails before the COMMIT.
    const isClean = await branch.commitAndKeep(...this.sql(branch, "insert", values)).catch((cause) => {
      if (!has(cause, NO_ID)) throw cause;
      throw new Undecided(`${this.side.name}: by the database's clock, the attempt is more than a day old`, { cause });
    });
    this.committed = { isRefusal, value };
    await this.secure(branch, isClean);
  }

  /** Commits the marker alone. */
  write(marker: Marker): Promise<void> {
    return this.side.run(this.expiry, (branch) => branch.begin().then(() => this.commit(branch, marker)));
  }

  /** Returns the marker if it exists. Throws unless it is durable. */
  async read(): Promise<Marker | undefined> {
    const found = await this.readDurable(this.expiry).catch((error) => {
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

  /** Deletes one batch, and returns whether more may be left. */
  async deleteExpired(signal: AbortSignal): Promise<boolean> {
    return this.deleteBefore(this.local.expired_before_millis, signal);
  }

  protected values(): object {
    return { id: this.attempt.key, kind: this.attempt.saga.split("/")[0] };
  }

  protected doubt(message: string): Error {
    return new Undecided(message);
  }

  protected missing(statements: string[], cause: unknown): Error {
    const why = has(cause, DENIED)
      ? `this user may not create it. Create it, and grant SELECT, INSERT and DELETE on it: ${statements.join("; ")}`
      : `cannot be created: ${shown(cause)}`;
    return new Undecided(`${this.side.name}: the table for local steps is missing, and ${why}`, { cause });
  }

  /** The value becomes part of a request as it is. */
  private check(value: string): void {
    JSON.parse(value.replace(/^>/, ""));
    if (value.startsWith(">") && !/^>\s*\{\s*"/.test(value)) throw new TypeError(`the marker holds no choice: ${shown(value)}`);
  }
}
