// What all blocks have in common: their options, their message and their PREPARE.

import type { Branch, Entry } from "../branches/branch";
import { takeMessage } from "../branches/inbox";
import { checkName, checkOptions } from "../common/checks";
import { shown } from "../common/errors";
import { checkedKey } from "../common/receiving";
import type { State } from "./state";
import type { AtOptions } from "./transaction";

const ISOLATIONS = ["read committed", "repeatable read", "serializable"];

export function blockAt(participant: unknown): string {
  return `the block at ${typeof participant === "string" ? participant : shown(participant)}`;
}

export function cannotTakeBack(what: string): string {
  return `${what} has failed, and its savepoint cannot take back what was added meanwhile`;
}

export function checkIsolation(isolation?: string): void {
  if (isolation === undefined || ISOLATIONS.includes(isolation)) return;
  throw new TypeError(`isolation must be one of ${ISOLATIONS.join(", ")}: ${shown(isolation)}`);
}

export function checkedEntry(state: State, participant: string, options: AtOptions, isRegistered: boolean): Entry {
  checkName(participant);
  checkOptions(options, "isolation", "savepoint", "once", "lock");
  const { isolation } = options;
  checkIsolation(isolation);
  const lock = options.lock === undefined ? undefined : [options.lock].flat();
  if (lock?.some((statement) => typeof statement !== "string" || !/^\s*(lock|set\s+local)\s[^;]*$/i.test(statement))) {
    throw new TypeError(`\`lock\` has LOCK and SET LOCAL statements, without semicolons: ${shown(options.lock)}`);
  }
  const earlier = state.once;
  const once = options.once === undefined ? undefined : checkedKey(options.once);
  if (once) {
    state.checkNotLocal("have `once`");
    if (options.savepoint) throw new TypeError("`once` cannot have a savepoint: the rest could commit twice");
    if (earlier)
      throw new TypeError(`the block at ${earlier.participant} has \`once\` already, which covers all others`);
    state.once = { participant, key: once };
  }
  state.entered.add(participant);
  const insideOnce = earlier && !isRegistered && !state.parts.has(earlier.participant) ? earlier.key : undefined;
  return { state, participant, isRegistered, isolation, lock, once, insideOnce };
}

/** Without a branch, the database is a mock. */
export async function receive(entry: Entry, branch?: Branch): Promise<void> {
  const { standIn } = entry.state.cluster;
  if (standIn) standIn.claim(entry);
  else if (branch && (entry.once || entry.insideOnce)) await takeMessage(branch);
}

/** Returns the JSON for `prepared` in the part. */
export async function prepare(state: State, entry: Entry, branch: Branch | undefined, isPrompt: boolean): Promise<string> {
  const { standIn } = state.cluster;
  state.prepared.push(entry.participant);
  if (branch && !standIn) return branch.prepare(isPrompt);
  standIn?.hold(entry, branch);
  return "true";
}
