// One attempt: the work, and then its commit or its abort.

import { shownId } from "../branches/fate.js";
import { countAbort } from "../branches/inbox.js";
import { inside } from "../branches/scopes.js";
import { isFinal, isTransient } from "../branches/transient.js";
import { ABORT_PATIENCE } from "../cluster/cluster.js";
import type { Outcome } from "../cluster/exchange.js";
import { finished } from "../common/checks.js";
import { Conflict, Refused, shown, TriumvirError, Unknown, unwrapped } from "../common/errors.js";
import { abortable, briefly, onAbort } from "../common/waiting.js";
import { Ballot } from "./carried.js";
import { commitDirectly } from "./direct.js";
import { sendErrands } from "./errands.js";
import type { Registry } from "./holdings.js";
import type { OnePhase, Plan } from "./one-phase.js";
import type { State } from "./state.js";
import { Transaction } from "./transaction.js";

export async function runAttempt<R>(
  state: State,
  registry: Registry,
  work: (transaction: Transaction) => R,
  signal?: AbortSignal,
): Promise<Awaited<R>> {
  const { holdings } = state;
  const result = await runWork(state, registry, work, signal, (error) => giveUp(state, error));
  try {
    await (state.decision = state.onePhase ? commitAsNeeded(state, state.onePhase, signal) : commit(state, signal));
  } catch (error) {
    await holdings.abandon();
    throw error;
  }
  await Promise.all(holdings.entered().map(({ branch }) => branch?.conclude(true)));
  if (state.hooks.length) await callHooks(state);
  return result;
}

/** Runs the work, up to where it can commit. After a failure, it calls `onFailure` while it rolls back. */
export async function runWork<R>(
  state: State,
  registry: Registry,
  work: (transaction: Transaction) => R,
  signal?: AbortSignal,
  onFailure?: (error: unknown) => Promise<void>,
): Promise<Awaited<R>> {
  const { holdings } = state;
  const forget = onAbort(signal, () => state.cancel(signal?.reason));
  let result: Awaited<R>;
  try {
    signal?.throwIfAborted();
    result = await state.race(inside({ state }, () => finished(work, new Transaction(state, registry))));
    state.checkFinished();
    if (holdings.all.size) {
      const unused = holdings.take([...holdings.all.values()].filter(({ entries }) => !entries));
      const ends = [
        ...unused.map(({ branch }) => branch?.abandon()),
        ...holdings.entered().map(({ branch }) => branch?.seal()),
      ];
      await state.race(Promise.all(ends));
      state.checkFinished();
    }
    state.phase = "committing";
  } catch (thrown) {
    const error = failureOf(state, unwrapped(thrown));
    state.stop(error);
    // The rollback must not overtake the beginning of a branch.
    await briefly(Promise.allSettled(state.blocks));
    await Promise.all([holdings.abandon(), onFailure?.(error)]);
    throw error;
  } finally {
    forget();
  }
  return result;
}

/** The application may have answered a conflict with an error of its own. */
function failureOf({ conflict, isCancelled }: State, error: unknown): unknown {
  if (!conflict || isCancelled || isTransient(error) || isFinal(error)) return error;
  return new Conflict(`${conflict}. The work has failed with ${shown(error)}`, { answer: {}, cause: error });
}

/** Commits in one phase if that is possible, and through the cluster otherwise. */
async function commitAsNeeded(state: State, onePhase: OnePhase, signal?: AbortSignal): Promise<void> {
  const branches = state.holdings.entered();
  let plan: Plan | undefined;
  try {
    plan = await abortable(onePhase.choose(branches), signal);
    if (!plan) {
      state.onePhase = undefined;
      await abortable(onePhase.catchUp(branches, signal), signal);
    }
  } catch (error) {
    state.phase = "aborted";
    await giveUp(state, error);
    throw error;
  }
  return plan ? commitDirectly(state, plan, signal) : commit(state, signal);
}

async function commit(state: State, signal?: AbortSignal): Promise<void> {
  const branches = state.holdings.entered();
  const ballot = new Ballot(state, branches);
  let prepared: Promise<void> | undefined;
  let isRequested = false;
  const hasSagas = state.starts.length + state.signals.length > 0;
  state.mayBeBound ||= hasSagas;
  try {
    // The cluster waits only briefly for the request that follows a PREPARE.
    const isAwaited = hasSagas && (await sendErrands(state, signal));
    if (branches.length) await abortable((prepared = ballot.prepare(signal)), signal);
    // Only a request with `step` commits without parts.
    if (isAwaited && !state.parts.size) state.result ??= "null";
    isRequested = true;
    if (!(await ballot.commit(signal))) await state.cluster.commit(state, signal);
    state.phase = "committed";
  } catch (error) {
    if (isRequested && (!(error instanceof TriumvirError) || error === signal?.reason))
      return findOutcome(state, error);
    state.phase = isRequested && error instanceof Unknown ? "unknown" : "aborted";
    if (prepared) await briefly(prepared);
    await ballot.letGo();
    if (ballot.hasCommitted) throw error;
    // After a conflict, the cluster has told the databases. Without an answer, it would not hear the abort.
    const isInVain = isRequested && (error instanceof Conflict || (error instanceof Unknown && !error.answer));
    if (state.mayBeBound || !isInVain) await giveUp(state, error);
    if (!(error instanceof Refused) || !error.answer?.cause || error.participant) throw error;
    // No participant has refused. The PREPAREs were slow, or another delivery or start took this one for dead.
    state.wasTooSlow = isRequested && state.isPrompt && branches.length > 0;
    if (error instanceof Conflict || !(state.wasTooSlow || state.once || hasSagas)) throw error;
    if (state.once) countAbort(state.once.key);
    throw new Conflict(error.message, { answer: error.answer });
  }
}

/** The commit was interrupted. The caller gets `reason` only if nothing is committed. */
async function findOutcome(state: State, reason: unknown): Promise<void> {
  const outcome = await briefly(abort(state, reason));
  state.phase = !outcome || outcome === "expired" ? "unknown" : outcome;
  state.cluster.warn(`the outcome of transaction ${state.id} is ${state.phase}: its commit was interrupted`);
  if (state.phase === "aborted") throw reason;
  if (state.phase === "unknown") throw new Unknown(`its commit was interrupted by ${shown(reason)}`, state.id);
  // The same request fetches the results.
  await briefly(state.cluster.commit(state, AbortSignal.timeout(ABORT_PATIENCE)));
}

/** Lets the databases roll back what they have prepared. Without this they do it after 30 seconds. */
export async function giveUp(state: State, error: unknown): Promise<void> {
  if (state.step) await state.step.beforeAbort();
  if (state.mayBeBound || state.prepared.length || state.preparedParts().length) await briefly(abort(state, error));
}

async function abort(state: State, error: unknown): Promise<Outcome> {
  const { cluster, id, prepared } = state;
  const released = state.step?.release(error) ?? {};
  // If this word is lost, the work is done again.
  const patience = released.step?.stuck ? cluster.patience : ABORT_PATIENCE;
  const named = [...new Set([...prepared, ...state.preparedParts()])].sort();
  try {
    return await cluster.abort(id, named, { patience, ...released });
  } catch (failure) {
    if (!(failure instanceof Refused) || named.length === prepared.length) throw failure;
    // One of the names that were given to `add` may be wrong.
    return cluster.abort(id, prepared, { patience, ...released });
  }
}

export async function callHooks(state: State): Promise<void> {
  let failure: Error | undefined;
  for (const hook of state.hooks) {
    try {
      await hook();
    } catch (cause) {
      const message = `transaction ${shownId(state)} is committed, but a function for onCommit has failed with ${shown(cause)}`;
      state.cluster.warn(message);
      failure ??= new TriumvirError(message, { cause });
    }
  }
  if (failure) throw Object.assign(failure, { triumvirId: shownId(state), triumvirOutcome: "committed" });
}
