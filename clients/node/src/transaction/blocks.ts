// The names and the options of blocks.

import type { Entry } from "../branches/branch.js";
import { checkOptions } from "../common/checks.js";
import { shown } from "../common/errors.js";
import { checkedKey } from "../common/receiving.js";
import type { State } from "./state.js";
import type { AtOptions } from "./transaction.js";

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

export function checkedEntry(state: State, participant: string, options: AtOptions): Entry {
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
  return { state, participant, isolation, lock, once };
}
