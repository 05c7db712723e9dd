// The course of one `at`. All blocks at one database share a branch.

import type { Branch, Entry } from "../branches/branch.js";
import { takeMessage } from "../branches/inbox.js";
import { scopes } from "../branches/scopes.js";
import { checkFunction, checkName } from "../common/checks.js";
import { NotPrepared, unwrapped } from "../common/errors.js";
import { allEnded } from "../common/waiting.js";
import { blockAt, cannotTakeBack, checkedEntry } from "./blocks.js";
import type { Held, Registry } from "./holdings.js";
import type { State } from "./state.js";
import type { AtOptions } from "./transaction.js";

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
    if (typeof options === "function") {
      throw new TypeError("`at` takes no pool or connection: register that with the option `databases` of the client");
    }
    checkFunction(work);
    checkName(participant);
    if (!holdings.isEntered(participant)) state.checkNew(participant);
    const entry = checkedEntry(state, participant, options);
    return { entry, held: holdings.enter(entry, registry) };
  });
  // The caller of a joined transaction commits as soon as the outermost block has ended.
  const prepares = state.isForeign && !scopes().some((scope) => scope.state === state && scope.branch);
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
    const begun = held.turn.then(() => begin(state, held, entry));
    held.turn = begun;
    const branch = await begun;
    state.checkOpen();
    isRecoverable = options.savepoint === true;
    const result = await state.race(run(branch, work, isRecoverable)).finally(() => held.running--);
    isRecoverable = false;
    if (!held.running) branch.gate.throwObstacle();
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

async function begin(state: State, held: Held, entry: Entry): Promise<Branch> {
  const { participant, isolation, lock, once } = entry;
  const branch = await (held.hasBegun ? (held.branch as Branch) : state.holdings.open(held, entry));
  if (!held.hasBegun) {
    await branch.begin();
    if (branch.session.afterBegin) await branch.gate.block(() => branch.session.afterBegin?.());
    held.hasBegun = true;
  } else if (isolation && isolation !== (held.entry.isolation ?? branch.isolation.toLowerCase())) {
    throw new NotPrepared(`${participant}: only the first block can set the isolation level, and this one has another`);
  } else if (lock?.some((statement) => !held.entry.lock?.includes(statement))) {
    throw new NotPrepared(`${participant}: only the first block can have the option \`lock\``);
  }
  if (once) await takeMessage(branch, (held.entry.once = once));
  return branch;
}

function run<R>({ gate, session }: Branch, work: (handle: unknown) => R, savepoint: boolean): Promise<Awaited<R>> {
  const own = () => work(session.handle);
  return savepoint ? gate.block(() => gate.savepoint(own, undefined, true)) : gate.block(own);
}

async function prepareJoined(state: State, own: Held): Promise<void> {
  if (own.running) {
    throw new NotPrepared(
      `${own.entry.participant}: two blocks of a joined transaction overlap. Put both into a third one`,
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
    // This service never learns the outcome.
    await Promise.all(all.map(({ branch }) => branch?.abandon()));
  }
}

/** Prepares in parallel. It fails only when all have ended: an abort must not overtake a PREPARE. */
export async function prepareAll(state: State, all: Held[], isPrompt: boolean): Promise<void> {
  await allEnded(
    all.map(async ({ entry: { participant }, branch }) => {
      const own = branch as Branch;
      if (own.source.enclose) return void (await own.prepare(isPrompt));
      state.prepared.push(participant);
      state.parts.set(participant, { prepared: await own.prepare(isPrompt) });
    }),
  );
}
