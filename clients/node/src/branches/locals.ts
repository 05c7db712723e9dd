// SET LOCAL ends with a transaction, but not with a savepoint. So a COMMIT inside a block restores the former values.

import { serverCode } from "../common/errors.js";
import type { Postgres } from "./postgres.js";
import type { Scanned } from "./statements.js";

/** By name, the values that settings had before a transaction inside a block. One that is being read has none. */
export type Former = Map<string, string | undefined>;

const SET = /^(?:re)?set\s+(?:(local)\s+|session\s+(?!authorization\b))?((?:time|session|xml)\s+\w+|[\w."$]+)/i;
// The name, which may be a parameter, and the last argument.
const SET_CONFIG = /\bset_config\s*\(\s*(?:'([\w.$]+)'|\$(\d+)|\?)(?=(?:'[^']*'|[^'])*?,\s*(true|false|\$\d+|\?)\s*\)|)/gi;
const ALIASES = new Map([
  ["time zone", "timezone"],
  ["session authorization", "session_authorization"],
  ["xml option", "xmloption"],
  ["schema", "search_path"],
  ["names", "client_encoding"],
]);
// These are no settings, or cannot be restored.
const OTHERS = /^(transaction(_(isolation|read_only|deferrable))?|constraints|characteristics|seed)$/;
const UNKNOWN_SETTING = "42704";

export class Locals {
  constructor(private readonly branch: Postgres) {}

  /** Notes what a statement sets. Returns the reads that must precede it. */
  follow(statement: Scanned, values?: readonly unknown[]): (() => Promise<void>)[] {
    const open = this.branch.gate.savepoints.open.flatMap(({ former }) => former ?? []);
    const former = open.at(-1);
    if (!former) return [];
    return settingsIn(statement, values).flatMap(({ name, isLocal }) => {
      if (!isLocal) for (const one of open) one.delete(name);
      if (!isLocal || former.has(name)) return [];
      former.set(name, undefined);
      // After an error here, the statement fails, too.
      return () =>
        this.read(name).then(
          (value) => void (former.has(name) && former.set(name, value)),
          () => void former.delete(name),
        );
    });
  }

  /** Returns the function that restores them. */
  ending(former: Former): () => Promise<unknown> {
    this.branch.noteRead();
    const call = ([name, value = ""]: [string, string?]) =>
      `set_config('${name}', convert_from(decode('${Buffer.from(value).toString("hex")}', 'hex'), 'UTF8'), true)`;
    // A role may lack the right to restore what was set before it.
    return () => this.branch.ask(`SELECT concat(${[...former].reverse().map(call).join(", ")})`);
  }

  private async read(name: string): Promise<string> {
    const { branch } = this;
    if (!branch.keepsSnapshot()) return (await branch.ask(`SELECT current_setting('${name}', true)`)) ?? "";
    // A SELECT would take the snapshot before a LOCK. SHOW does not, but fails for a name that was never set.
    const value = await branch.ask("SAVEPOINT triumvir_show", `SHOW "${name}"`).catch((error) => {
      if (serverCode(error) !== UNKNOWN_SETTING) throw error;
    });
    await branch.ask("ROLLBACK TO SAVEPOINT triumvir_show", "RELEASE SAVEPOINT triumvir_show");
    return value ?? "";
  }
}

function settingsIn({ verb, text, start }: Scanned, values: readonly unknown[] = []) {
  const found: { name: unknown; isLocal: boolean }[] = [];
  const set = verb === "set" && SET.exec(text.slice(start));
  if (set) found.push({ name: set[2].replaceAll('"', "").replace(/\s+/, " "), isLocal: Boolean(set[1]) });
  for (const { 1: literal, 2: number, 3: last = "", index } of text.matchAll(SET_CONFIG)) {
    const name = literal ?? values[number ? Number(number) - 1 : text.slice(0, index).split("?").length - 1];
    found.push({ name, isLocal: last.toLowerCase() !== "false" });
  }
  return found.flatMap(({ name: given, isLocal }) => {
    const spelt = typeof given === "string" ? given.toLowerCase() : "";
    const name = ALIASES.get(spelt) ?? spelt;
    return /^[\w.$]+$/.test(name) && !OTHERS.test(name) ? { name, isLocal } : [];
  });
}
