// The commit of a transaction that has at most one writer, and so needs no cluster.

import type { Branch } from "../branches/branch.js";
import { FURTHER_WAIT } from "../branches/starving.js";
import { Unknown } from "../common/errors.js";
import { abortable, briefly, CLEANUP, ignore, onAbort } from "../common/waiting.js";
import { CommitMarker } from "../markers/commit.js";
import { sideAt } from "../markers/upkeep.js";
import type { Plan, Writer } from "./one-phase.js";
import type { State } from "./state.js";

/** After a failure, the caller rolls the readers back. */
export async function commitDirectly(state: State, { writer, readers }: Plan, signal?: AbortSignal): Promise<void> {
  if (writer) await new DirectCommit(state, writer).run(signal);
  state.phase = "committed";
  await Promise.all(readers.map(endReader));
}

async function endReader(branch: Branch): Promise<void> {
  if (!(await briefly(branch.commit().then(() => true)))) await branch.abandon();
}

class DirectCommit {
  private readonly marker: CommitMarker;
  /** Whether no statement of the commit is running or can follow. */
  private hasEnded = false;
  private isRolledBack = false;
  /** Whether a library with hooks was told that the outcome is unknown. */
  private hasLostHooks = false;

  constructor(
    private readonly state: State,
    private readonly writer: Writer,
  ) {
    const { held, key, table } = writer;
    const side = sideAt(state.cluster, held.entry.participant, held.database, (millis) => this.makeRoom(millis));
    this.marker = new CommitMarker(side, key, table);
  }

  async run(signal?: AbortSignal): Promise<void> {
    const { state } = this;
    const { held, branch } = this.writer;
    const sent = this.send();
    // Settling needs a single connection, so that stays open.
    const canClose = branch.session.close && !branch.source.lender?.isSingle;
    const forget = onAbort(signal, () => void (canClose && branch.cutOff()));
    try {
      await abortable(sent, signal).finally(forget);
    } catch (error) {
      if (!this.isRolledBack) return await this.settle(error, signal);
      state.phase = "aborted";
      throw error;
    } finally {
      if (!this.hasEnded) {
        // A ROLLBACK between the statements of the commit could let the marker commit without the work.
        state.holdings.take([held]);
        void sent.catch(ignore).then(() => branch.conclude(state.phase === "committed"));
      }
    }
  }

  private async send(): Promise<void> {
    const { marker } = this;
    const { branch, upkeep } = this.writer;
    upkeep.countMarker();
    try {
      await marker.commit(branch);
    } catch (error) {
      this.isRolledBack = marker.isRolledBack(branch, error);
      if (this.isRolledBack) upkeep.noteRefusal(error);
      await (branch.session.hasHooks && !this.isRolledBack ? branch.cutOff() : branch.abandon());
      throw error;
    } finally {
      this.hasEnded = true;
    }
  }

  /** The caller gets `reason` only if nothing is committed. */
  private async settle(reason: unknown, signal?: AbortSignal): Promise<void> {
    const { state, marker } = this;
    const { cluster } = state;
    const found = await marker.settle(cluster.patience, signal, CLEANUP).catch((error: Unknown) => error);
    state.phase = found === "committed" || found === "aborted" ? found : "unknown";
    // It leaves out `reason`: a library may quote the statement, which has the id that the cluster would call aborted.
    cluster.warn(`the outcome of transaction ${marker.id} is ${state.phase}: its commit was interrupted`);
    if (found === "aborted") throw signal?.aborted ? signal.reason : reason;
    if (found !== "committed") throw found === "expired" ? new Unknown("its outcome has expired", marker.id) : found;
    if (this.hasLostHooks) cluster.warn(`transaction ${marker.id} is committed without the after-commit hooks of its library`);
  }

  /** A library with hooks may keep its place in the pool until it hears the outcome, and settling may need that place. */
  private makeRoom(waited: number): void {
    const { state } = this;
    const { branch } = this.writer;
    if (waited < FURTHER_WAIT / 2 || !this.hasEnded || !branch.session.hasHooks || state.phase !== "committing") return;
    [state.phase, this.hasLostHooks] = ["unknown", true];
    void branch.conclude(false);
  }
}
