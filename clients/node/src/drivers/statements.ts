// Finds the statements that begin or end a transaction in PostgreSQL. Inside one, no function or procedure can.

import { BEGUN, COMMITTED, ROLLED_BACK } from "./mistakes";

const SUSPECT = /\b(begin|start|commit|end|prepare|rollback|abort)\b/i;
const CONTROL: [RegExp, string][] = [
  [/^ (begin|start transaction) /, BEGUN],
  [/^ (commit|end|prepare transaction) /, COMMITTED],
  [/^ (rollback|abort) (?!(work |transaction )?to )/, ROLLED_BACK],
];
// A line comment, the start of a comment, the four kinds of quotes, a word, or a semicolon.
const TOKEN =
  /--[^\n\r]*|\/\*|e'[^'\\]*(?:(?:\\.|'')[^'\\]*)*'|'[^']*'|"[^"]*"|(\$(?!\d)[\w\x80-\uffff]*\$)|([\w\x80-\uffff][\w$\x80-\uffff]*)|;/gis;
const WORDS_MAX = 3;

/** The mistake that it would be to send `sql` inside a block. */
export function mistakeIn(sql: unknown): string | undefined {
  if (typeof sql !== "string" || !SUSPECT.test(sql)) return undefined;
  for (const words of beginnings(sql)) {
    const found = CONTROL.find(([pattern]) => pattern.test(` ${words.join(" ").toLowerCase()} `));
    if (found) return found[1];
  }
  return undefined;
}

/** The first words of each statement. */
function beginnings(sql: string): string[][] {
  let words: string[] = [];
  const all = [words];
  TOKEN.lastIndex = 0;
  for (let match; (match = TOKEN.exec(sql));) {
    const [token, dollars, word] = match;
    if (token === ";") all.push((words = []));
    else if (token === "/*") TOKEN.lastIndex = endOfComment(sql, TOKEN.lastIndex);
    else if (dollars) TOKEN.lastIndex = Math.max(sql.indexOf(dollars, TOKEN.lastIndex), match.index) + dollars.length;
    else if (word && words.length < WORDS_MAX) words.push(word);
  }
  return all;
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
