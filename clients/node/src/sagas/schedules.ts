// The requests for the schedules of one kind.

import type { Cluster } from "../cluster/cluster.js";
import type { Exchange } from "../cluster/exchange.js";
import { millis, TIME_MAX, word, written } from "../cluster/saga-data.js";
import { checkOptions } from "../common/checks.js";
import { Malformed, shown } from "../common/errors.js";
import { document, isText, json } from "../common/values.js";
import type { Abortable } from "../common/waiting.js";

/** The options of a schedule. */
export interface ScheduleOptions<Input = unknown> extends Abortable {
  /** The time zone, as a name of the IANA database such as `Europe/Berlin`. Default: UTC. */
  zone?: string;
  /** The input of each saga that it starts. */
  input?: Input;
  /**
   * What happens to a time that comes while the previous saga is open: its saga starts all the same (`allow`), is left
   * out (`skip`), or starts when that one has ended (`wait`). Most jobs want `skip`. Default: a stored schedule keeps its
   * policy, and a new one has `allow`.
   */
  overlap?: "allow" | "skip" | "wait";
  /**
   * A time is left out if its saga would start more than so many milliseconds late, as after an outage. At least 1,000.
   * Default: no limit, but without `overlap` a stored schedule keeps its limit.
   */
  catchUp?: number;
}

/** A schedule, as the cluster has it. */
export interface Schedule {
  /** Its name, `KIND/NAME`. */
  name: string;
  /** Its cron expression. */
  cron: string;
  /** Its time zone. */
  zone: string;
  /** The input of each saga that it starts. */
  input: unknown;
  /** When it starts the next saga, in milliseconds since 1970. */
  next_millis: number | null;
  /** Its policy for overlap. */
  overlap: "allow" | "skip" | "wait";
  /** Its limit on catching up. */
  catch_up_millis: number | null;
  /** Whether it is paused. */
  paused: boolean;
  /** The name of the saga that it has started last, unless it allows overlap. */
  last: string | null;
  /** When it last left out a time, in milliseconds since 1970. */
  left_out_millis: number | null;
}

type Request = Pick<Exchange, "method" | "body">;

export class Schedules {
  constructor(
    private readonly cluster: Cluster,
    private readonly kind: string,
  ) {}

  async put(name: string, cron: string, options: ScheduleOptions): Promise<Schedule> {
    checkOptions(options, "signal", "zone", "input", "overlap", "catchUp");
    const { zone = "UTC", input, overlap, catchUp, signal } = options;
    if (!isText(cron) || !isText(zone)) {
      throw new Malformed(`a schedule's cron expression and zone are text: ${shown(cron)}, ${shown(zone)}`);
    }
    const fields = { cron: JSON.stringify(cron), zone: JSON.stringify(zone), input: written("the input", input) };
    const policies = {
      ...(overlap !== undefined && { overlap: json("`overlap`", overlap) }),
      ...(catchUp !== undefined && { catch_up_millis: String(millis("`catchUp`", catchUp, TIME_MAX)) }),
    };
    return this.change(name, "", { method: "PUT", body: document({ ...fields, ...policies }) }, { signal });
  }

  setPaused(name: string, isPaused: boolean, options: Abortable): Promise<Schedule> {
    return this.change(name, isPaused ? "/pause" : "/resume", { method: "POST", body: "{}" }, options);
  }

  async delete(name: string, options: Abortable): Promise<void> {
    await this.change(name, "", { method: "DELETE", body: "" }, options);
  }

  list(options: Abortable): Promise<Schedule[]> {
    return this.ask("", { method: "GET", body: "" }, options);
  }

  private async change(name: string, below: string, request: Request, options: Abortable): Promise<Schedule> {
    const all = await this.ask(`/${word("a schedule's name", name)}${below}`, request, options);
    return all.find((one) => one.name === `${this.kind}/${name}`) as Schedule;
  }

  private async ask(below: string, request: Request, options: Abortable): Promise<Schedule[]> {
    checkOptions(options, "signal");
    const path = `/v1/schedules/${this.kind}${below}`;
    return (await this.cluster.ask({ call: "schedule", path, ...request, ...options })).schedules as Schedule[];
  }
}
