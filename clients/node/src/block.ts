// The course of one `at` that has a pool or a connection as its argument. It prepares its work when it ends.

import { branchFor } from "./branches";
import type { Branch } from "./branches/branch";
import { claim } from "./branches/inbox";
import { checkFunction, checkName, checkOptions, finished } from "./checks";
import { inside } from "./context";
import { sourceOf } from "./drivers/sources";
import { shown, unwrapped } from "./errors";
import { checkedKey, type Key } from "./receiving";
import type { State } from "./state";
import type { AtOptions } from "./transaction";

/** The checked arguments of a block. */
export interface Visit {
  state: State;
  participant: string;
  isRegistered: boolean;
  isolation?: string;
  lock?: readonly string[];
  once?: Key;
  /** The message of another block that has not ended, so that this one may be prepared first. */
  insideOnce?: Key;
}

const ISOLATIONS = ["read committed", "repeatable read", "serializable"];

export async function block<R>(
  state: State,
  participant: string,
  database: object,
  work: (connection: unknown) => R,
  options: AtOptions,
): Promise<Awaited<R>> {
  const what = blockAt(participant);
  const { cluster, additions } = state;
  const { visit, source } = state.require(what, () => {
    checkFunction(work);
    state.checkNotLocal("give `at` a pool or a connection");
    state.checkNew(participant);
    const visit = checkedVisit(state, participant, options, false);
    return { visit, source: sourceOf(database, cluster.standIn !== undefined) };
  });
  state.running.push(what);
  let branch: Branch | undefined;
  try {
    if (source) {
      branch = await branchFor(visit, source);
      await state.race(branch.open());
      await branch.begin();
    }
    await claimMessage(visit, branch);
    state.checkOpen();
    const handle = branch?.session.handle;
    const running = branch?.gate.block(() => work(handle)) ?? inside({ state }, () => finished(work, database));
    const result = await state.race(running);
    await branch?.seal();
    state.checkOpen();
    if (state.isForeign) state.checkWhole();
    state.additions++;
    const part = await prepare(visit, branch, false);
    if (!cluster.standIn) await branch?.ended;
    state.checkOpen();
    if (state.isForeign) state.checkWhole();
    state.parts.set(participant, { prepared: part });
    return result;
  } catch (thrown) {
    const error = unwrapped(thrown);
    if (!options.savepoint) state.failed(what, error);
    else if (state.additions !== additions) state.doom(cannotTakeBack(what), error);
    await branch?.abandon();
    if (options.savepoint) state.visited.delete(participant);
    else if (state.isForeign) state.stop(error);
    throw error;
  } finally {
    state.leave(what);
  }
}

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

export function checkedVisit(state: State, participant: string, options: AtOptions, isRegistered: boolean): Visit {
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
  state.visited.add(participant);
  const insideOnce = earlier && !isRegistered && !state.parts.has(earlier.participant) ? earlier.key : undefined;
  return { state, participant, isRegistered, isolation, lock, once, insideOnce };
}

/** Without a branch, the database is a mock. */
export async function claimMessage(visit: Visit, branch?: Branch): Promise<void> {
  const { standIn } = visit.state.cluster;
  if (standIn) standIn.claim(visit);
  else if (branch && (visit.once || visit.insideOnce)) await claim(branch);
}

/** Returns the JSON for `prepared` in the part. */
export async function prepare(visit: Visit, branch: Branch | undefined, isPrompt: boolean): Promise<string> {
  const { state, participant } = visit;
  const { standIn } = state.cluster;
  state.prepared.push(participant);
  if (branch && !standIn) return branch.prepare(isPrompt);
  standIn?.hold(visit, branch);
  return "true";
}
