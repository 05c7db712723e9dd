// The requests for the schedules of one kind.

import type { Cluster } from "../cluster/cluster";
import type { Exchange } from "../cluster/exchange";
import { word, written } from "../cluster/saga-data";
import { checkOptions } from "../common/checks";
import { Malformed, shown } from "../common/errors";
import { document, isText } from "../common/values";
import type { Abortable } from "../common/waiting";

/** The options of a schedule. */
export interface ScheduleOptions<Input = unknown> extends Abortable {
  /** The time zone, as a name of the IANA database such as `Europe/Berlin`. Default: UTC. */
  zone?: string;
  /** The input of each saga that it starts. */
  input?: Input;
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
  /** When it starts the next saga, in milliseconds since 1970. The fake does not know that. */
  next_millis: number | null;
}

export class Schedules {
  constructor(
    private readonly cluster: Cluster,
    private readonly kind: string,
  ) {}

  async put(name: string, cron: string, options: ScheduleOptions): Promise<Schedule> {
    checkOptions(options, "signal", "zone", "input");
    const { zone = "UTC", input, signal } = options;
    if (!isText(cron) || !isText(zone)) {
      throw new Malformed(`a schedule's cron expression and zone are text: ${shown(cron)}, ${shown(zone)}`);
    }
    const fields = { cron: JSON.stringify(cron), zone: JSON.stringify(zone), input: written("the input", input) };
    const all = await this.ask("PUT", `/${word("a schedule's name", name)}`, document(fields), { signal });
    return all.find((one) => one.name === `${this.kind}/${name}`) as Schedule;
  }

  async delete(name: string, options: Abortable): Promise<void> {
    await this.ask("DELETE", `/${word("a schedule's name", name)}`, "", options);
  }

  list(options: Abortable): Promise<Schedule[]> {
    return this.ask("GET", "", "", options);
  }

  private async ask(method: Exchange["method"], name: string, body: string, options: Abortable): Promise<Schedule[]> {
    checkOptions(options, "signal");
    const path = `/v1/schedules/${this.kind}${name}`;
    return (await this.cluster.ask({ call: "schedule", method, path, body, ...options })).schedules as Schedule[];
  }
}
