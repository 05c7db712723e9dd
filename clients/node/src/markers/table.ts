// What the markers of local steps and of one-phase commits have in common. Their statements have the same names.
// Drivers take no parameters from the package, so the values are written into the text.

import { randomUUID } from "node:crypto";
import type { Branch } from "../branches/branch.js";
import type { MarkerSql } from "../cluster/protocol.js";
import { serverCode, shown } from "../common/errors.js";
import { isPostgres, type Side } from "./side.js";

// With a binary log of statements, InnoDB refuses writes at READ COMMITTED.
const NEEDS_ROW_LOG = /^1665$/;
export const [DENIED, NO_TABLE, NO_ID] = [/^(42501|1044|1142)$/, /^(42P01|1146)$/, /^(23502|1048)$/];

export const unhex = (digits: string): string => Buffer.from(digits, "hex").toString();
export const has = (error: unknown, codes: RegExp): boolean => codes.test(serverCode(error) ?? "");

/** A table of markers, as the work on one key sees it. */
export abstract class MarkerTable {
  /** Its name with its schema: the application may change the search path, and the marker must not follow. */
  table?: string;
  /** By the kind of database. */
  protected abstract templates: Record<string, MarkerSql>;

  constructor(readonly side: Side) {}

  /** The placeholders that all statements share. */
  protected abstract values(): object;
  /** The error for a marker that proves nothing. */
  protected abstract doubt(message: string): Error;
  /** The error for a table that `statements` have not created. */
  protected abstract missing(statements: string[], cause: unknown): unknown;

  protected async lookForTable(signal: AbortSignal): Promise<string | undefined> {
    const name = await this.side.ask(signal, (branch) => this.sql(branch, "find"));
    return name && unhex(name);
  }

  /** This can fail if two clients do it at once. So only the table's absence afterwards counts. */
  protected async createTable(signal: AbortSignal): Promise<string> {
    let statements: string[] = [];
    const create = async (branch: Branch) => {
      statements = this.sql(branch, "create");
      if (!isPostgres(branch)) return void (await branch.ask(...statements));
      await branch.begin();
      await branch.commit(...statements);
    };
    const cause = await this.side.run(signal, create).catch((error: unknown) => error);
    const table = await this.lookForTable(signal);
    if (table) return table;
    throw this.missing(statements, cause);
  }

  /**
   * Makes sure that the marker which the branch has committed is durable, and gives the connection back. That uses the
   * branch's connection: a library with hooks keeps it until the outcome is known, and its pool may have no other.
   */
  protected async secure(branch: Branch, isClean: boolean): Promise<void> {
    if (!isClean) {
      await branch.beginAgain();
      if (!(await this.confirmed(branch))) throw this.doubt(`${this.side.name}: the committed marker is gone`);
    }
    await branch.giveBack();
  }

  /** Returns what `read` says about the marker, if that exists. Throws unless it is durable. */
  protected readDurable(signal: AbortSignal): Promise<string | undefined> {
    const work = async (branch: Branch) => {
      // The first query sees the same at both levels. With a binary log of statements, InnoDB writes only at this one.
      if (!isPostgres(branch)) branch.entry = { ...branch.entry, isolation: "repeatable read" };
      await branch.begin();
      const found = await this.confirmed(branch);
      if (found !== undefined) await branch.giveBack();
      return found;
    };
    return this.side.run(signal, work, "read committed");
  }

  /** Deletes one batch, and returns whether more may be left. At READ COMMITTED, InnoDB locks no gaps. */
  protected async deleteBefore(millis: number, signal: AbortSignal): Promise<boolean> {
    const values = { before_millis: millis };
    if (!(await this.side.ask(signal, (branch) => this.sql(branch, "has_expired", values)))) return false;
    const statements = (branch: Branch) => this.sql(branch, "delete_expired", values);
    await this.side.ask(signal, statements).catch((error) => {
      if (!has(error, NEEDS_ROW_LOG)) throw error;
      return this.side.ask(signal, statements, "repeatable read");
    });
    return true;
  }

  /** Fills in the placeholders in one pass, because the table's name may look like one. */
  protected sql(branch: Branch, name: keyof MarkerSql, more?: object): string[] {
    const values: Record<string, unknown> = { ...this.values(), ...more };
    const filled = (_: string, field: string) => {
      if (field === "table") return String(this.table);
      if (field in values && /^[\w.-]*$/.test(String(values[field]))) return `'${values[field]}'`;
      throw this.doubt(`the SQL of markers cannot have ${shown(values[field])} as {${field}}`);
    };
    return [this.templates[branch.database.kind][name]].flat().map((text) => text.replace(/\{(\w+)\}/g, filled));
  }

  /** The writes that confirm a marker. */
  protected confirmation(branch: Branch): string[] {
    return this.sql(branch, "confirm", { random_id: randomUUID() });
  }

  /** Reads the marker. If it exists, a write ends the transaction: a standby server that has this has the marker, too. */
  private async confirmed(branch: Branch): Promise<string | undefined> {
    const found = await branch.ask(...this.sql(branch, "read"));
    if (found === undefined) return undefined;
    if (await branch.confirm(...this.confirmation(branch))) return found;
    throw this.doubt(`${this.side.name}: the standby server may lack the marker: the wait for it ended early`);
  }
}
