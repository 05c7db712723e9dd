// A library gives each transaction a handle of its own. Inside a block, all of them lead to one connection.

import type { Gate } from "../branches/driver.js";
import type { BranchGate } from "../branches/gate.js";
import { LEFT_OVER, OUTER_HANDLE } from "../branches/mistakes.js";

/** One handle: that of the blocks, or that of a transaction inside one. */
export class Level {
  readonly gate: BranchGate;
  /** The transactions that run at this database. */
  private readonly open: Set<Level>;
  private readonly block?: object;
  private hasFailed = false;
  /** Whether its rollback would undo a write of another handle. */
  private isShared = false;

  constructor(
    gate: Gate,
    private readonly parent?: Level,
  ) {
    this.gate = gate as BranchGate;
    this.open = parent?.open ?? new Set();
    this.block = parent && this.gate.currentBlock();
  }

  /** The application uses the handle. After a mistake, the gate refuses all statements. */
  use(mayWrite: boolean): void {
    const own = this.lineage();
    if (own.some(({ hasFailed }) => hasFailed)) this.gate.note(LEFT_OVER);
    // A block that begins inside a transaction is part of it.
    for (const level of mayWrite ? this.open : []) {
      level.isShared ||= !own.includes(level) && level.block === this.gate.currentBlock();
    }
  }

  run<R>(mayWrite: boolean, ...args: Parameters<typeof this.gate.run<R>>): Promise<R> {
    this.use(mayWrite);
    return this.gate.run(...args);
  }

  /** Runs `work` in a savepoint of the gate. */
  transaction<R>(work: (inner: Level) => R, isolation?: string): Promise<Awaited<R>> {
    const inner = this.inner();
    return this.gate
      .savepoint(() => (inner.begin(), work(inner)), isolation)
      .catch((error) => {
        inner.rollBack();
        throw error;
      })
      .finally(() => inner.end());
  }

  inner(): Level {
    return new Level(this.gate, this);
  }

  /** From now on, its rollback undoes what any handle writes. */
  begin(): void {
    this.open.add(this);
  }

  rollBack(): void {
    this.hasFailed = true;
    if (this.isShared) this.gate.note(OUTER_HANDLE);
    this.end();
  }

  end(): void {
    this.open.delete(this);
  }

  private lineage(): Level[] {
    return [this, ...(this.parent?.lineage() ?? [])];
  }
}
