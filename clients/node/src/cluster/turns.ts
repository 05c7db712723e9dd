// Attempts that would collide again take turns. A turn is only advice, so the work goes on whatever the cluster answers.

import { randomUUID } from "node:crypto";
import type { Answer } from "../common/errors.js";
import { ignore } from "../common/waiting.js";
import { ABORT_PATIENCE, type Cluster } from "./cluster.js";
import { DAY } from "./saga-data.js";

// A replica holds the request for about so many milliseconds at most.
const HELD_MAX = 20_000;
const [WORKS_MAX, REPORTS_MAX] = [1000, 100];
// For so many milliseconds, the report of a step waits for another attempt.
const REPORT_LIFE = 60_000;

/** What the cluster is told about an attempt that has waited in vain, at the last of its databases. */
export interface Report {
  entered: string[];
  in_turn: boolean;
}

/** What the process remembers of one work. Its times are by `performance.now()`. */
interface Jam {
  participants: string[];
  /** Until then, every attempt takes a turn. */
  until: number;
  reports: { report: Report; until: number }[];
}

const jams = new Map<string, Jam>();
/** From then on, nothing in `jams` counts. */
let horizon = 0;

/** The turns of one call of `transact`, or of one attempt at a step. */
export class Turns {
  private participants: string[] = [];
  private report?: Report;
  private wasBlocked = false;
  private isGranted = false;
  private isMissed = false;
  private path?: string;

  constructor(
    private readonly cluster: Cluster,
    /** The function, or the name of the step. */
    private readonly work: { name: string } | string,
  ) {}

  /** Whether the next attempt must call `take`. It takes over a report that a step has left. */
  isDue(): boolean {
    this.isGranted = false;
    if (jams.size && performance.now() > horizon) jams.clear();
    const jam = jams.size && jams.get(this.key);
    if (!jam || this.wasBlocked) return this.wasBlocked;
    const now = performance.now();
    jam.reports = jam.reports.filter(({ until }) => until > now);
    [this.participants, this.report] = [jam.participants, jam.reports.shift()?.report];
    return Boolean(this.report) || jam.until > now;
  }

  /** Waits for a turn, but not beyond `until`. */
  async take(until: number, signal?: AbortSignal): Promise<void> {
    const path = (this.path = `/v1/turns/${randomUUID()}`);
    const request = { call: "turn", method: "PUT", path, patience: 0, isAlone: true, signal } as const;
    let answer: Answer | void;
    do {
      const wait = Math.ceil(Math.max(0, until - performance.now()));
      const body = JSON.stringify({ participants: this.participants, wait_millis: Math.min(wait, DAY), blocked: this.report });
      this.report = undefined;
      answer = await this.cluster.ask({ ...request, body, timeout: Math.min(wait, HELD_MAX) + ABORT_PATIENCE }).catch(ignore);
      if (!answer) return;
      const jammed = performance.now() + Number(answer.jammed_millis ?? 0);
      this.remember(jammed).until = jammed;
      this.isGranted = answer.granted === true;
    } while (answer.queued && performance.now() < until);
    this.isMissed = Boolean(answer.queued && answer.jammed_millis);
  }

  /** Fails the attempt at a step that has missed its turn in a jam, because its work would keep the jam alive. */
  checkStep(): void {
    if (!this.isMissed) return;
    this.noteBlocked([], []);
    throw new Error("the step's databases are jammed, and its turn has not come in time");
  }

  /** Ends the turn, if there is one. */
  end(): void {
    const { path } = this;
    this.path = undefined;
    if (path) this.cluster.ask({ call: "turn", method: "DELETE", path, body: "", patience: 0, timeout: ABORT_PATIENCE }).catch(ignore);
  }

  /** The attempt has waited in vain at the last of `entered`. A step leaves that report to its next attempt in any saga. */
  noteBlocked(entered: string[], registered: string[]): void {
    this.participants = [...new Set([...this.participants, ...registered, ...entered])];
    if (this.participants.length < 2) return;
    [this.wasBlocked, this.report] = [true, { entered, in_turn: this.isGranted }];
    if (typeof this.work !== "string") return;
    const until = performance.now() + REPORT_LIFE;
    const { reports } = this.remember(until);
    if (reports.push({ report: this.report, until }) > REPORTS_MAX) reports.shift();
  }

  /** All closures of one source are the same work. Bound functions differ only in their names. */
  private get key(): string {
    return typeof this.work === "string" ? this.work : `${this.work.name} ${this.work}`;
  }

  private remember(until: number): Jam {
    const { key, participants } = this;
    const jam = { until: 0, reports: [], ...jams.get(key), participants };
    jams.delete(key);
    if (jams.set(key, jam).size > WORKS_MAX) jams.delete([...jams.keys()][0]);
    horizon = Math.max(horizon, until);
    return jam;
  }
}
