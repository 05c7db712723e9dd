// The course of one `at` at a registered database. All such blocks at one database share a branch.

import type { Entry } from "../branches/branch";
import { inside, scopes } from "../branches/scopes";
import { checkFunction, checkName, finished } from "../common/checks";
import { NotPrepared, unwrapped } from "../common/errors";
import { allEnded } from "../common/waiting";
import { blockAt, cannotTakeBack, checkedEntry, prepare, receive } from "./blocks";
import type { Held, Registry } from "./holdings";
import type { State } from "./state";
import type { AtOptions } from "./transaction";

export async function enter<R>(
  state: State,
  registry: Registry,
  participant: string,
  work: (handle: unknown) => R,
  options: AtOptions,
): Promise<Awaited<R>> {
  const what = blockAt(participant);
  const { holdings } = state;
  const { entry, held } = state.require(what, () => {
    checkFunction(work);
    checkName(participant);
    if (!holdings.isEntered(participant)) state.checkNew(participant);
    const entry = checkedEntry(state, participant, options, true);
    return { entry, held: holdings.enter(entry, registry) };
  });
  // The caller of a joined transaction commits as soon as the outermost block has ended.
  const prepares = state.isForeign && !scopes().some((scope) => scope.state === state && isOfEntry(scope));
  // Blocks at the same database are inside its savepoint.
  state.additions++;
  held.entries++;
  if (entry.once) state.additions++;
  const added = () => state.additions - held.entries;
  const before = added();
  state.running.push(what);
  held.running++;
  let isRecoverable = false;
  try {
    await (held.turn = held.turn.then(() => begin(state, held, entry)));
    state.checkOpen();
    isRecoverable = options.savepoint === true;
    const result = await state.race(run(held, work, isRecoverable)).finally(() => held.running--);
    isRecoverable = false;
    if (!held.running) held.branch?.gate.throwObstacle();
    if (prepares) await prepareJoined(state, held);
    return result;
  } catch (thrown) {
    const error = unwrapped(thrown);
    if (!isRecoverable) state.failed(what, error);
    else if (added() !== before) state.doom(cannotTakeBack(what), error);
    if (prepares) {
      if (!isRecoverable) state.stop(error);
      await holdings.abandon(isRecoverable ? holdings.idle() : undefined);
    }
    throw error;
  } finally {
    state.leave(what);
  }
}

function isOfEntry({ branch, isMock }: ReturnType<typeof scopes>[number]): boolean {
  return Boolean(branch?.visit.isRegistered ?? isMock);
}

async function begin(state: State, held: Held, entry: Entry): Promise<void> {
  const { participant, isolation, lock, once } = entry;
  if (!held.hasBegun) {
    const branch = await state.holdings.open(held, entry);
    await branch?.begin();
    if (branch?.session.afterBegin) await branch.gate.block(() => branch.session.afterBegin?.());
    held.hasBegun = true;
  } else if (isolation && isolation !== (held.visit.isolation ?? held.branch?.isolation.toLowerCase())) {
    throw new NotPrepared(`${participant}: only the first block can set the isolation level, and this one has another`);
  } else if (lock?.some((statement) => !held.visit.lock?.includes(statement))) {
    throw new NotPrepared(`${participant}: only the first block can have the option \`lock\``);
  }
  if (!once) return;
  held.visit.once = once;
  await receive(held.visit, held.branch);
}

function run<R>(
  { branch, database, visit }: Held,
  work: (handle: unknown) => R,
  savepoint: boolean,
): Promise<Awaited<R>> {
  if (!branch) return inside({ state: visit.state, isMock: true }, () => finished(work, database));
  const { gate, session } = branch;
  const own = () => work(session.handle);
  return savepoint ? gate.block(() => gate.savepoint(own, undefined, true)) : gate.block(own);
}

async function prepareJoined(state: State, own: Held): Promise<void> {
  if (own.running) {
    throw new NotPrepared(
      `${own.visit.participant}: two blocks of a joined transaction overlap. Put both into a third one`,
    );
  }
  const all = state.holdings.take(state.holdings.idle());
  try {
    await Promise.all(all.map(({ branch }) => branch?.seal()));
    state.checkOpen();
    state.checkWhole();
    await prepareAll(state, all, false);
    state.checkOpen();
    state.checkWhole();
  } finally {
    // This service never learns the outcome. The fake ends the branches that it holds.
    const isHeld = ({ visit }: Held) => state.cluster.standIn && state.parts.has(visit.participant);
    await Promise.all(all.map((held) => isHeld(held) || held.branch?.abandon()));
  }
}

/** Prepares in parallel. It fails only when all have ended: an abort must not overtake a PREPARE. */
export async function prepareAll(state: State, all: Held[], isPrompt: boolean): Promise<void> {
  await allEnded(
    all.map(async ({ visit: entry, branch }) => {
      if (branch?.source.enclose) await branch.prepare(isPrompt);
      else state.parts.set(entry.participant, { prepared: await prepare(state, entry, branch, isPrompt) });
    }),
  );
}
