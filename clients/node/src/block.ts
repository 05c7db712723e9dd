// The course of one `at`. The transaction cannot commit unless it ends with prepared work.

import { checkFunction, checkName, checkOptions, finished } from "./checks";
import { inside, outside } from "./context";
import type { Branch } from "./drivers/branch";
import { claim } from "./drivers/inbox";
import { type Source, sourceOf } from "./drivers/sources";
import { shown, unwrapped } from "./errors";
import { checkedKey, type Key } from "./receiving";
import { isFinal } from "./retries";
import type { State } from "./state";
import type { AtOptions } from "./transaction";
import { ignore } from "./waiting";

/** The checked arguments of a block. */
export interface Visit {
  state: State;
  participant: string;
  isolation?: string;
  once?: Key;
  /** The message of another block that has not ended, so that this one may be prepared first. */
  insideOnce?: Key;
}

const ISOLATIONS = ["read committed", "repeatable read", "serializable"];
const PREPARED = { prepared: "true" };

export async function block<R>(
  state: State,
  participant: string,
  database: object,
  work: (connection: unknown) => R,
  options: AtOptions,
): Promise<Awaited<R>> {
  const what = `the block at ${typeof participant === "string" ? participant : shown(participant)}`;
  const { cluster, additions } = state;
  const { visit, source } = state.require(what, () => {
    checkFunction(work);
    return { visit: enter(state, participant, options), source: sourceOf(database, cluster.standIn !== undefined) };
  });
  state.running.push(what);
  let branch: Branch | undefined;
  try {
    if (source) branch = await connect(visit, source);
    await branch?.begin();
    if (cluster.standIn) cluster.standIn.claim(visit);
    else if (branch && (visit.once || visit.insideOnce)) await claim(branch);
    state.checkOpen();
    const connection = source && branch ? source.wrap(branch.handle) : database;
    const result = await state.race(inside({ state, branch }, () => finished(work, connection)));
    await branch?.seal();
    state.checkOpen();
    if (state.isForeign) state.checkWhole();
    state.prepared.push(participant);
    state.additions++;
    if (cluster.standIn) cluster.standIn.hold(visit, branch);
    else await branch?.prepare();
    state.checkOpen();
    if (state.isForeign) state.checkWhole();
    state.parts.set(participant, PREPARED);
    return result;
  } catch (thrown) {
    const own = unwrapped(thrown);
    const error = isFinal(own) ? own : (branch?.lostBeforeBegin() ?? own);
    if (!options.savepoint) state.failed(what, error);
    else if (state.additions !== additions) {
      state.doom(`${what} has failed, and its savepoint cannot take back what was added meanwhile`, error);
    }
    await branch?.abandon();
    if (options.savepoint) state.visited.delete(participant);
    else if (state.isForeign) state.stop(error);
    throw error;
  } finally {
    state.leave(what);
  }
}

function enter(state: State, participant: string, options: AtOptions): Visit {
  checkName(participant);
  checkOptions(options, "isolation", "savepoint", "once");
  const { isolation } = options;
  if (isolation !== undefined && !ISOLATIONS.includes(isolation)) {
    throw new TypeError(`isolation must be one of ${ISOLATIONS.join(", ")}: ${shown(isolation)}`);
  }
  state.checkNew(participant);
  const earlier = state.once;
  const once = options.once === undefined ? undefined : checkedKey(options.once);
  if (once) {
    if (options.savepoint) throw new TypeError("`once` cannot have a savepoint: the rest could commit twice");
    if (earlier)
      throw new TypeError(`the block at ${earlier.participant} has \`once\` already, which covers all others`);
    state.once = { participant, key: once };
  }
  state.visited.add(participant);
  const insideOnce = earlier && !state.parts.has(earlier.participant) ? earlier.key : undefined;
  return { state, participant, isolation, once, insideOnce };
}

async function connect(visit: Visit, { driver, lender }: Source): Promise<Branch> {
  const { state, participant } = visit;
  const { cluster } = state;
  if (!cluster.standIn) {
    const kind = cluster.kinds.get(participant) ?? (await cluster.check(participant, state.signal));
    if (kind !== driver.kind) {
      throw new TypeError(`${participant} is of the kind ${kind}, but the connection is for ${driver.kind}`);
    }
  }
  const coming = outside(lender.acquire);
  try {
    return driver.branch(visit, await state.race(coming), lender);
  } catch (error) {
    outside(() => coming.then((connection) => lender.release(connection, false)).catch(ignore));
    throw error;
  }
}
