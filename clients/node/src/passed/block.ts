// The course of one `at` that has a pool or a connection as its argument. It prepares its work when it ends.

import { branchFor } from "../branches";
import type { Branch } from "../branches/branch";
import { inside } from "../branches/scopes";
import { checkFunction, finished } from "../common/checks";
import { unwrapped } from "../common/errors";
import { blockAt, cannotTakeBack, checkedEntry, prepare, receive } from "../transaction/blocks";
import type { State } from "../transaction/state";
import type { AtOptions } from "../transaction/transaction";
import { sourceOf } from "./sources";

export async function passedBlock<R>(
  state: State,
  participant: string,
  database: object,
  work: (connection: unknown) => R,
  options: AtOptions,
): Promise<Awaited<R>> {
  const what = blockAt(participant);
  const { cluster, additions } = state;
  const { entry, source } = state.require(what, () => {
    checkFunction(work);
    state.checkNotLocal("give `at` a pool or a connection");
    state.checkNew(participant);
    const entry = checkedEntry(state, participant, options, false);
    return { entry, source: sourceOf(database, participant, cluster) };
  });
  state.running.push(what);
  let branch: Branch | undefined;
  try {
    if (source) {
      branch = await branchFor(entry, source);
      if (state.onePhase) await state.onePhase.checkClock(state.signal);
      await state.race(branch.open());
      await branch.begin();
    }
    await receive(entry, branch);
    state.checkOpen();
    const handle = branch?.session.handle;
    const running = branch?.gate.block(() => work(handle)) ?? inside({ state }, () => finished(work, database));
    const result = await state.race(running);
    await branch?.seal();
    state.checkOpen();
    if (state.isForeign) state.checkWhole();
    state.additions++;
    if (branch?.source.enclose) {
      state.holdings.keep(branch);
      return result;
    }
    const part = await prepare(state, entry, branch, false);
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
    if (options.savepoint) state.entered.delete(participant);
    else if (state.isForeign) state.stop(error);
    throw error;
  } finally {
    state.leave(what);
  }
}
