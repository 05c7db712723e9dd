// Transactions of the package itself at the database of a local step.

import { branchFor } from "../branches";
import type { Branch } from "../branches/branch";
import { Fate, type StepLimits } from "../branches/fate";
import type { Source } from "../branches/source";
import { newId } from "../cluster/clock";
import type { Cluster } from "../cluster/cluster";
import { abortable, onAbort } from "../common/waiting";
import { registeredSource } from "../drivers/sources";
import type { Registry } from "../transaction/holdings";
import type { Isolation } from "../transaction/transaction";

export class Side {
  readonly name: string;

  constructor(
    readonly cluster: Cluster,
    private readonly step: StepLimits,
    private readonly registry: Registry,
  ) {
    this.name = String(step.database);
  }

  get source(): Source {
    return registeredSource(this.registry[this.name], false) as Source;
  }

  /** Gives `work` a connection. What it does not commit is rolled back. */
  run<R>(signal: AbortSignal, work: (branch: Branch) => Promise<R>, isolation?: Isolation): Promise<R> {
    // The server may not yet have ended the XA transaction with the attempt's own id.
    const state = Object.assign(new Fate(this.cluster, newId(Date.now())), { step: this.step });
    let branch: Branch | undefined;
    const whole = async () => {
      branch = await branchFor({ state, participant: this.name, isRegistered: true, isolation }, this.source);
      try {
        signal.throwIfAborted();
        await branch.open();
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
