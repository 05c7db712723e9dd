// The children of one saga of the fake.

import { DATA_MAX } from "../cluster/saga-data";
import type { ChildSaga } from "../sagas/description";
import type { Declared } from "../sagas/plan";
import type { Course } from "./course";
import type { Visit } from "./path";
import { bytesOf } from "./refusal";

const [CHILDREN_MAX, DEPTH_MAX] = [1000, 8];
const LATE = "is late, and cannot be undone because it has passed its pivot. The join goes on when that child ends";

/** How a wait ends. After an obstacle, it goes on by itself. */
export type Waited = { result: unknown } | { refused: string } | { stuck: string } | { obstacle: string };

interface Child {
  saga: Course;
  /** The visit that has started it. */
  visit: Visit;
  isJoined?: boolean;
}

const isOpen = ({ saga }: Child) => !saga.hasEnded;

export class Family {
  private children: Child[] = [];

  constructor(private readonly depth: number) {}

  /** Why there is no room for so many more. After a pivot, it first drops those that nothing needs. */
  objection(count: number, isPastPivot: boolean, hasJoin: boolean): string | undefined {
    if (isPastPivot) this.children = this.children.filter((one) => isOpen(one) || (hasJoin && !one.isJoined));
    if (this.depth < DEPTH_MAX && this.children.length + count <= CHILDREN_MAX) return undefined;
    return `a saga has at most ${CHILDREN_MAX} children, and they go at most ${DEPTH_MAX} levels deep`;
  }

  adopt(saga: Course, visit: Visit): void {
    this.children.push({ saga, visit });
  }

  /** Returns nothing while it has to wait. */
  join({ name, otherwise }: Declared, hasRunOut: boolean): Waited | undefined {
    const children = this.children.filter(({ isJoined }) => !isJoined);
    const sagas = children.map(({ saga }) => saga);
    const running = sagas.filter(({ standing }) => standing === "running");
    if (otherwise === undefined) {
      const undone = sagas.find(({ standing }) => standing === "undone");
      if (undone) return { refused: `its child ${undone.name} was undone: ${undone.cause}` };
      if (running.length && hasRunOut) return { refused: `${name} did not end in time` };
    } else if (hasRunOut) running.forEach((saga) => saga.recall());
    const isHeldUp = hasRunOut && running.every(({ hasPivot }) => hasPivot);
    if (running.length) return isHeldUp ? { obstacle: `its child ${running.at(-1)?.name} ${LATE}` } : undefined;
    const result = sagas.map((saga) => (saga.standing === "undone" ? otherwise : saga.result));
    if (bytesOf(result) > DATA_MAX) return { stuck: "the results of its children have more than 16 KiB" };
    for (const child of children) child.isJoined = true;
    return { result };
  }

  /** Undoes the children of a visit. Returns `true` when they all are undone, or why that will never be. */
  recall(visit: Visit): boolean | string {
    const owing = this.children.filter((one) => one.visit === visit && one.saga.standing !== "undone");
    for (const { saga } of owing) saga.recall();
    if (owing.some((one) => isOpen(one) && !one.saga.hasPivot)) return false;
    return !owing.length || `its child ${owing.at(-1)?.saga.name} cannot be undone: it has passed its pivot`;
  }

  describe(): ChildSaga[] {
    return this.children.map(({ saga, visit }) => {
      return { name: saga.name, step: visit.step, visit: visit.number, state: saga.standing };
    });
  }
}
