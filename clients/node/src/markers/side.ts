// Transactions of the package itself at the database of a local step or a one-phase commit.

import { branchFor } from "../branches/index.js";
import type { Branch } from "../branches/branch.js";
import { Fate, type StepLimits } from "../branches/fate.js";
import type { Source } from "../branches/source.js";
import { newId } from "../cluster/clock.js";
import type { Cluster } from "../cluster/cluster.js";
import { abortable, onAbort } from "../common/waiting.js";
import { registeredSource } from "../drivers/sources.js";

type Isolation = "read committed" | "repeatable read";

export class Side {
  readonly name: string;

  constructor(
    readonly cluster: Cluster,
    private readonly step: StepLimits,
    private readonly registry: Readonly<Record<string, object>>,
    /** Is told from time to time for how many milliseconds a transaction has waited for its connection. */
    private readonly onWait?: (millis: number) => void,
  ) {
    this.name = String(step.database);
  }

  get source(): Source {
    return registeredSource(this.registry[this.name]);
  }

  /** Gives `work` a connection. What it does not commit is rolled back. */
  run<R>(signal: AbortSignal, work: (branch: Branch) => Promise<R>, isolation?: Isolation): Promise<R> {
    const state = Object.assign(new Fate(this.cluster, newId(Date.now())), { step: this.step });
    let branch: Branch | undefined;
    const whole = async () => {
      branch = await branchFor({ state, participant: this.name, isolation }, this.source);
      try {
        signal.throwIfAborted();
        await branch.open((waited) => (this.onWait?.(waited), false));
        signal.throwIfAborted();
        return await work(branch);
      } finally {
        await branch.abandon();
      }
    };
    return until(signal, whole(), () => branch);
  }

  /** Returns the first value of a query, which sees all that is committed and nothing else. */
  ask(signal: AbortSignal, statements: (branch: Branch) => string[], isolation?: Isolation): Promise<string | undefined> {
    const work = async (branch: Branch) => {
      await branch.begin();
      const value = await branch.ask(...statements(branch));
      await branch.commit();
      return value;
    };
    return this.run(signal, work, isolation ?? "read committed");
  }
}

export function isPostgres({ database }: Branch): boolean {
  return database.kind === "postgres";
}

/** Stops waiting at the abort. `work` goes on, and must give its connection back itself. */
export function until<R>(signal: AbortSignal, work: Promise<R>, branch: () => Branch | undefined): Promise<R> {
  return abortable(work.finally(onAbort(signal, () => branch()?.interrupt(signal.reason))), signal);
}
