// The schedules of the fake. It stores them, and a test says when one is due.

import type { Exchange } from "../cluster/exchange";
import { type Answer, shown } from "../common/errors";
import type { Schedule } from "../sagas/schedules";
import { refuse } from "./refusal";

export class Timetable {
  private readonly all = new Map<string, Schedule>();

  ask({ method, body }: Exchange, kind: string, own?: string): Answer {
    const name = `${kind}/${own}`;
    if (method === "DELETE") this.all.delete(name);
    if (method === "PUT") {
      const { cron, zone, input } = JSON.parse(body);
      try {
        offsetIn(zone, 0);
      } catch {
        refuse(`${shown(zone)} is no time zone`);
      }
      this.all.set(name, { name, cron, zone, input, next_millis: null });
    }
    const schedules = [...this.all.values()].filter((one) => one.name.startsWith(`${kind}/`));
    return { schedules: structuredClone(schedules.sort((a, b) => (a.name < b.name ? -1 : 1))) };
  }

  /** The name and the input of the saga that a schedule starts for this time. */
  due(name: string, at: number): { name: string; input: unknown } {
    const { zone, input } = this.all.get(name) ?? refuse(`there is no schedule ${name}`);
    const offset = offsetIn(zone, at);
    const shift = -Date.parse(`1970-01-01T00:00:00${offset}`);
    return { name: `${name}@${new Date(at + shift).toISOString().slice(0, 19)}${offset}`, input };
  }
}

/** Such as `+01:00`. */
function offsetIn(timeZone: string, at: number): string {
  const text = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" }).format(at);
  return /GMT([+-]\d\d:\d\d)/.exec(text)?.[1] ?? "+00:00";
}
