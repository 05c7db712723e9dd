// The open savepoints of a branch, and whose statements a rollback to each would undo.

import type { Former } from "./locals.js";

/** A block, or the callback of a transaction inside one. */
export interface Task {
  parent?: Task;
  /** By the clock of the branch, which counts statements and tasks. */
  born: number;
  isBlock?: boolean;
  isOver?: boolean;
  hasFailed?: boolean;
}

/** One call of the gate. */
export interface Passage {
  at: number;
  task?: Task;
  connection?: object;
  values?: readonly unknown[];
  /** Restores the settings of the transaction that it commits. */
  restore?(): Promise<unknown>;
  /** When the server has answered. */
  answered?: number;
}

export interface Savepoint {
  name: string;
  /** Whether it stands for a BEGIN. */
  isBegin: boolean;
  passage: Passage;
  /** The tasks that its own task has started inside it. */
  guests: Set<Task>;
  /** Whether it covers work that is not its own. */
  isShared: boolean;
  /** Whether a saga was started inside it. */
  hasStart?: boolean;
  /** If it stands for a transaction, whose local settings end with it. */
  former?: Former;
}

export class Savepoints {
  readonly open: Savepoint[] = [];

  /** `pending` are the calls that have no answer yet. One of the same caller shows that it runs concurrent work. */
  add(name: string, isBegin: boolean, passage: Passage, pending: Iterable<Passage>): void {
    // Outside its transactions, a library takes any connection for each statement.
    if (!isBegin && !this.begun(passage)) passage.connection = undefined;
    const isShared = [...pending].some((other) => isSameCaller(passage, other));
    this.open.push({ name, isBegin, passage, guests: new Set(), isShared, former: isBegin ? new Map() : undefined });
  }

  /** Notes a statement in all open savepoints. */
  cover(passage: Passage): void {
    for (const savepoint of this.open) {
      const { task, answered = Infinity } = savepoint.passage;
      let guest = passage.task;
      while (guest && guest.parent !== task) guest = guest.parent;
      if (guest && guest.born > answered) savepoint.guests.add(guest);
      else if (!isSameCaller(savepoint.passage, passage) || passage.at < answered) savepoint.isShared = true;
    }
  }

  /** The BEGIN that a COMMIT or ROLLBACK of this caller ends. */
  begun(passage: Passage): Savepoint | undefined {
    return this.open.findLast(({ isBegin, passage: { task, connection } }) => {
      return isBegin && connection === passage.connection && (task === passage.task || !passage.task);
    });
  }

  named(name: string): Savepoint | undefined {
    return this.open.findLast((one) => one.name === name);
  }

  /** Whether a rollback to it undoes only its own work. */
  isOwn({ isShared, guests }: Savepoint): boolean {
    return !isShared && [...guests].every((guest) => guest.isOver);
  }

  /** Forgets it, and all later ones, as the server does. */
  release(savepoint: Savepoint): void {
    this.open.splice(this.open.indexOf(savepoint));
  }

  /** Forgets it. Returns whether the server may release it, which would also release all later ones. */
  commit(savepoint: Savepoint): boolean {
    const at = this.open.indexOf(savepoint);
    const isLast = this.open.slice(at).every(({ passage }) => isSameCaller(savepoint.passage, passage));
    this.open.splice(at, isLast ? Infinity : 1);
    return isLast;
  }
}

function isSameCaller(own: Passage, other: Passage): boolean {
  return own.task === other.task && (!own.connection || own.connection === other.connection);
}
