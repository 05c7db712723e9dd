// Finds the statements that control a transaction or change a session. Inside a transaction, no function can end it.

import { COMMITTED, NOT_IN_XA, ROLLED_BACK } from "./mistakes.js";

export interface Scanned {
  verb:
    "begin" | "commit" | "rollback" | "savepoint" | "rollback to" | "release" | "isolate" | "set" | "lock" | "other";
  /** The texts of all statements, joined with semicolons, are the SQL. */
  text: string;
  /** Its first words, in lowercase, each followed by a space. */
  words: string;
  /** If it must never be sent. */
  mistake?: string;
  /** Where in `text` its first word is. */
  start: number;
}

const ORDINARY = /^\s*(select|insert|update|delete|with)\b[^;]*(;\s*)?$/i;
const VERBS: [RegExp, Scanned["verb"], string?][] = [
  [/^(begin (?!not )|start transaction )/, "begin"],
  [/^(commit|end) (work |transaction )?$/, "commit"],
  [/^(rollback|abort) (work |transaction )?$/, "rollback"],
  [/^rollback (work |transaction )?to /, "rollback to"],
  [/^(commit|end|prepare transaction) /, "other", COMMITTED],
  [/^(rollback|abort) /, "other", ROLLED_BACK],
  [/^xa /, "other", NOT_IN_XA],
  [/^savepoint /, "savepoint"],
  [/^release /, "release"],
  [/^set transaction .*isolation level /, "isolate"],
  [/^(set|reset|use) /, "set"],
  [/^lock /, "lock"],
];
// In PostgreSQL: a line comment, the start of a comment, the four kinds of quotes, a word, or a semicolon.
const TOKEN =
  /--[^\n\r]*|\/\*|e'[^'\\]*(?:(?:\\.|'')[^'\\]*)*'|'[^']*'|(\$(?!\d)[\w\x80-\uffff]*\$)|("[^"]*"|[\w\x80-\uffff][\w$\x80-\uffff]*)|;/gis;
// The same in MariaDB and MySQL, with the same groups. The text of an executable comment counts.
const MYSQL_TOKEN =
  /(?:--(?!\S)|#)[^\n]*|\/\*M?!\d*|\/\*.*?\*\/|'[^'\\]*(?:\\.[^'\\]*)*'|()(`[^`]*`|"[^"\\]*(?:\\.[^"\\]*)*"|[@\w$\x80-\uffff]+)|;/gs;
// In MariaDB and MySQL, these end a transaction that is not an XA transaction. clients/statements.json has the cases.
const ENDS = new RegExp(
  "^(set statement .*?for )?(begin (work )?$|rollback (?!(work )?to )|(create|drop) (?!(or replace )?(temporary|prepare) )|" +
    "(alter|backup|cache|change|check|commit|flush|grant|install|lock|optimize|rename|repair|reset|revoke|start|stop|" +
    "truncate|uninstall|analyze (local |no_write_to_binlog )?tables?|load index|set password|set .*\\bautocommit) )",
);
const WORDS_MAX = 12;
const LEVELS = ["readuncommitted", "readcommitted", "repeatableread", "serializable"];

export function ofPostgres(sql?: string): Scanned[] {
  return scan(sql, TOKEN);
}

/**
 * In an XA transaction, the server itself refuses what is hidden among other statements. Those may also be the body of
 * a compound statement, so only their settings count, and the mistake of the first.
 */
export function ofMysql(sql?: string): Scanned[] {
  const all = scan(sql, MYSQL_TOKEN);
  if (all.length === 1 || all[0].mistake) return all;
  return all.map((one) => (one.verb === "set" ? one : { ...one, verb: "other", mistake: undefined }));
}

function scan(sql: string | undefined, tokens: RegExp): Scanned[] {
  if (typeof sql !== "string" || ORDINARY.test(sql)) return [{ verb: "other", text: sql ?? "", words: "", start: 0 }];
  const all: Scanned[] = [];
  let [from, start, words, previous, isInBody] = [0, 0, [] as string[], "", false];
  tokens.lastIndex = 0;
  for (let match; (match = tokens.exec(sql));) {
    const [token, dollars, word] = match;
    if (/^create$/i.test(words[0]) && (word || token === ";")) {
      // The body of a routine has semicolons. Its END comes where a statement would begin.
      const pair = `${previous} ${token}`;
      isInBody = isInBody ? !/^(;|atomic) end$/i.test(pair) : /^begin atomic$/i.test(pair);
      previous = token;
    }
    if (token === ";") {
      // An empty statement belongs to the next one.
      if (!words.length || isInBody) continue;
      all.push(classified(sql.slice(from, match.index), words, start - from));
      [from, words] = [match.index + 1, []];
    } else if (token === "/*") tokens.lastIndex = endOfComment(sql, tokens.lastIndex);
    else if (dollars) tokens.lastIndex = Math.max(sql.indexOf(dollars, tokens.lastIndex), match.index) + dollars.length;
    else if (word && words.length < WORDS_MAX && words.push(word) === 1) start = match.index;
  }
  return words.length || !all.length ? [...all, classified(sql.slice(from), words, start - from)] : all;
}

/** Whether the statement changes a setting beyond the end of its transaction. In MariaDB, LOCAL means SESSION. */
export function changesSession({ verb, words }: Scanned, kind: string): boolean {
  const local = kind === "postgres" ? /^(re)?set (local|transaction|constraints) / : /^set (@\w|statement |transaction )/;
  return verb === "set" && !local.test(words);
}

/** Whether a statement from `ofMysql` would end a transaction without XA, and the gate makes no savepoint of it. */
export function endsWithoutXa({ verb, words }: Scanned): boolean {
  return /^(other|set|lock)$/.test(verb) && ENDS.test(words);
}

/** The savepoint that a statement names. */
export function nameIn({ words }: Scanned): string {
  return words.trimEnd().split(" ").at(-1) ?? "";
}

export function isolationIn({ words }: Scanned): string | undefined {
  return /isolation level (serializable|\w+ \w+)/.exec(words)?.[1];
}

/** Orders isolation levels, however a library spells them. */
export function rank(isolation: string): number {
  return LEVELS.indexOf(isolation.toLowerCase().replace(/[^a-z]/g, ""));
}

function classified(text: string, found: string[], start: number): Scanned {
  const words = `${found.join(" ").toLowerCase().replace(/["`]/g, "")} `;
  const [, verb = "other", mistake] = VERBS.find(([pattern]) => pattern.test(words)) ?? [];
  return { verb, text, words, mistake, start };
}

/** Comments nest. */
function endOfComment(sql: string, from: number): number {
  let depth = 1;
  for (const mark of sql.slice(from).matchAll(/\/\*|\*\//g)) {
    depth += mark[0] === "/*" ? 1 : -1;
    if (!depth) return from + mark.index + 2;
  }
  return sql.length;
}

/** Whether the text is known to have only queries. It cannot tell what a function does. */
export function onlyReads(sql: unknown): boolean {
  if (typeof sql !== "string") return false;
  const isQuery = ({ text, start }: Scanned) =>
    /^[\s(]*($|(select|show|fetch|table|values)\b|with\b(?!.*\b(insert|update|delete|merge)\b))/is.test(text.slice(start));
  return ofPostgres(sql).every(isQuery);
}
