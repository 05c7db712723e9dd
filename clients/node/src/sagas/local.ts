// One attempt at a local step, by the rules of docs/internals/local-steps.md.

import { isDeepStrictEqual } from "node:util";
import type { Branch } from "../branches/branch.js";
import { Refused, serverCode, shown } from "../common/errors.js";
import { ignore } from "../common/waiting.js";
import { Side, until } from "../markers/side.js";
import { callHooks, giveUp, runWork } from "../transaction/attempt.js";
import type { Registry } from "../transaction/holdings.js";
import type { Transaction } from "../transaction/transaction.js";
import type { Job } from "./job.js";
import { type Marker, Markers } from "./markers.js";
import { isDeliberate, reason, Undecided } from "./release.js";
import type { Sweeper } from "./sweeper.js";

/** Resolves with the value of the marker. */
type Work = (transaction: Transaction) => Promise<string>;

export class LocalAttempt {
  private readonly markers: Markers;
  private hooks?: Promise<unknown>;
  private finished?: Promise<void>;

  constructor(
    private readonly job: Job,
    private readonly registry: Registry,
  ) {
    this.markers = new Markers(new Side(job.state.cluster, job, registry), job.attempt, job.expiry);
  }

  /** Finds out what the marker holds, and reports that. In a run, it may leave the report to a later step. */
  async run(work: Work, sweeper: Sweeper): Promise<void> {
    const { state } = this.job;
    try {
      const { isRefusal, value } = await this.decide(work);
      if (isRefusal) throw new Refused(value);
      if (await this.goAhead(value, sweeper)) return;
      state.result = value;
      await state.cluster.commit(state);
    } catch (error) {
      state.stop(error);
      await giveUp(state, error);
      throw error;
    } finally {
      await this.finish(sweeper);
    }
  }

  /** Waits for the hooks, and for a sweep that has the only connection. */
  private finish(sweeper: Sweeper): Promise<void> {
    return (this.finished ??= Promise.resolve(this.hooks).then(() => sweeper.offer(this.markers)));
  }

  private async goAhead(value: string, sweeper: Sweeper): Promise<boolean> {
    const { state, run } = this.job;
    if (!run?.hasStepAhead || state.phase !== "committed" || value.startsWith(">") || state.hooks.length) return false;
    // An ORM may have hooks of its own. They must neither hold up the report, nor use the next step's time.
    await Promise.race([this.finish(sweeper), run.ended]);
    return this.job.goAhead(value);
  }

  private async decide(work: Work): Promise<Marker> {
    const { markers, job } = this;
    await markers.findTable();
    if (typeof markers.local.close === "string") return this.refuse(markers.local.close);
    const earlier = job.attempt.failures ? await this.read() : undefined;
    if (earlier) return earlier;
    try {
      return await this.commit(work);
    } catch (error) {
      if (this.job.expiry.aborted || this.job.state.leak) throw error;
      if (isDeliberate(error)) return this.refuse(error.message);
      const found = await this.read(error);
      if (!found) throw error;
      // The commit has succeeded, and only its first confirmation has failed.
      if (isDeepStrictEqual(found, markers.committed)) this.conclude();
      return found;
    }
  }

  private async commit(work: Work): Promise<Marker> {
    const [{ state }, { markers }] = [this.job, this];
    const marker = { isRefusal: false, value: await runWork(state, this.registry, work) };
    const branch = state.holdings.entered()[0].branch as Branch;
    state.decision = markers.commit(branch, marker).then(
      () => this.conclude(branch),
      async (error) => {
        state.phase = serverCode(error) && !markers.committed ? "aborted" : "unknown";
        await branch.abandon();
        throw error;
      },
    );
    await until(this.job.expiry, state.decision, () => branch);
    return marker;
  }

  private conclude(branch?: Branch): void {
    this.job.state.phase = "committed";
    this.hooks = Promise.resolve(branch?.conclude(true))
      .then(() => callHooks(this.job.state))
      .catch(ignore);
  }

  /** A refusal that undoes the saga must be committed first. Then no paused attempt can commit behind it. */
  private async refuse(why: string): Promise<Marker> {
    const marker = { isRefusal: true, value: reason(why) };
    if (!this.markers.local.refusal_undoes) return (await this.read()) ?? marker;
    try {
      await this.markers.write(marker);
      return marker;
    } catch (cause) {
      const found = await this.read(cause);
      if (found) return found;
      throw new Undecided(`the marker of the refusal cannot be written: ${shown(cause)}`, { cause });
    }
  }

  private read(failure?: unknown): Promise<Marker | undefined> {
    return this.markers.read().catch((error) => {
      const after = failure === undefined ? "" : `, after ${shown(failure)}`;
      throw new Undecided(`the step's marker cannot be read: ${shown(error)}${after}`, { cause: failure ?? error });
    });
  }
}
