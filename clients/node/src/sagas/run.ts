// An attempt that goes through several local steps and reports once. The rules are in docs/internals/local-steps.md.

import type { Cluster } from "../cluster/cluster.js";
import type { Attempt } from "../cluster/protocol.js";
import { document, parsed } from "../common/values.js";
import { ignore } from "../common/waiting.js";
import { type Report, REPORTED, sharedNow } from "./keeper.js";

const [REPORT_PATIENCE, REPORT_WAIT] = [1000, 5000];

/** What the steps of one run share. */
export class Run {
  /** The attempt for the current step. The functions get copies, which they may change. */
  private attempt: Attempt;
  /** The JSON of the result of each earlier step. */
  private readonly results: string[] = [];
  /** It holds their number, or `REPORTED`. The keeper's thread shares it. */
  private readonly count = new Int32Array(new SharedArrayBuffer(4));
  private readonly path: string;
  private readonly due: number;
  private readonly timer: NodeJS.Timeout;
  private readonly ending = Promise.withResolvers<void>();
  /** Resolves when it can go on to no further step. */
  readonly ended: Promise<void> = this.ending.promise;

  /** `watch` gets the report that is to go out if a step blocks the event loop. */
  constructor(
    private readonly cluster: Cluster,
    attempt: Attempt,
    private readonly watch: (report: Report) => void,
  ) {
    const millis = attempt.local?.ahead_millis ?? 0;
    this.attempt = structuredClone(attempt);
    this.path = `/v1/claims/${attempt.saga.split("/")[0]}/heartbeat`;
    this.due = sharedNow() + millis;
    this.timer = setTimeout(() => this.reportEarly(), millis);
    this.announce();
  }

  get hasStepAhead(): boolean {
    return Boolean(this.attempt.local?.ahead?.length);
  }

  /** Ends the run at its current step, and returns the JSON for `passed`. */
  end(): string {
    Atomics.store(this.count, 0, REPORTED);
    clearTimeout(this.timer);
    this.ending.resolve();
    return `[${this.results}]`;
  }

  /** Returns the attempt for the next step, unless the run has ended. `result` is the JSON in this step's marker. */
  pass(result: string): Attempt | undefined {
    const { attempt, count, results } = this;
    if (!attempt.local?.ahead?.length) return undefined;
    if (Atomics.compareExchange(count, 0, results.length, results.length + 1) === REPORTED) return undefined;
    results.push(result);
    const [{ step, key, refusal_undoes }, ...ahead] = attempt.local.ahead;
    this.attempt = {
      ...attempt,
      step,
      key,
      visit: 1,
      progress: undefined,
      results: { ...attempt.results, [attempt.step]: sorted(parsed(result)) },
      local: { ...attempt.local, refusal_undoes, ahead },
    };
    this.announce();
    return structuredClone(this.attempt);
  }

  private get body(): string {
    return document({ attempt: `"${this.attempt.id}"`, passed: `[${this.results}]` });
  }

  private announce(): void {
    const { attempt, path, body, due, count, results } = this;
    this.watch({ id: attempt.id, path, body, due, count, expected: results.length });
  }

  private reportEarly(): void {
    this.end();
    const { path, body } = this;
    const limits = { patience: REPORT_PATIENCE, signal: AbortSignal.timeout(REPORT_WAIT) };
    this.cluster.ask({ call: "heartbeat", method: "POST", path, body, ...limits }).catch(ignore);
  }
}

/** The cluster hands out the fields of an object in the order of their names. */
function sorted(value: unknown): unknown {
  if (typeof value !== "object" || !value) return value;
  if (Array.isArray(value)) return value.map(sorted);
  const fields = Object.entries(value).sort(([one], [other]) => Buffer.compare(Buffer.from(one), Buffer.from(other)));
  return Object.fromEntries(fields.map(([name, field]) => [name, sorted(field)]));
}
