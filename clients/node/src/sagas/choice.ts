// What the function of a step chooses: the next step, its time, and children.

import { types } from "node:util";
import type { Attempt } from "../cluster/protocol.js";
import { delay, kindOf, type SagaKey, sagaName, TIME_MAX, written } from "../cluster/saga-data.js";
import { Malformed, shown } from "../common/errors.js";
import { document } from "../common/values.js";
import type { State } from "../transaction/state.js";
import type { Declared } from "./plan.js";
import { Incurable } from "./release.js";

const CHILDREN_MAX = 1000;
const INPUTS_MAX = 1024 * 1024;

export class Choice {
  private next: { goto?: string; end?: string } = {};
  private timer?: { after_millis: string } | { at_millis: string };
  /** The JSON of each input, by the child's name. */
  private readonly children = new Map<string, string>();
  private size = 0;
  private isClosed = false;

  constructor(
    private readonly state: State,
    private readonly attempt: Attempt,
    private readonly steps: readonly Declared[],
  ) {}

  goTo(step: string): void {
    this.make("goTo", () => {
      const names = this.steps.map(({ name }) => name);
      if (!names.includes(step)) throw new Malformed(`no step is named ${shown(step)}, only [${names.join(", ")}]`);
      this.next = { goto: JSON.stringify(step) };
    });
  }

  end(): void {
    this.make("end", () => (this.next = { end: "true" }));
  }

  wakeAfter(millis: number): void {
    this.make("wakeAfter", () => (this.timer = { after_millis: String(delay("the time", millis)) }));
  }

  wakeAt(time: Date | number): void {
    this.make("wakeAt", () => {
      const at = types.isDate(time) ? time.getTime() : time;
      if (!Number.isFinite(at) || at > this.attempt.now_millis + TIME_MAX) {
        throw new Malformed(`the time is a Date or milliseconds since 1970, at most 100 years ahead: ${shown(time)}`);
      }
      this.timer = { at_millis: String(Math.max(0, Math.ceil(at))) };
    });
  }

  startChild(kind: unknown, key: SagaKey, input: unknown): void {
    this.make("startChild", () => {
      const [name, text] = [sagaName(kindOf("a child's kind", kind), key), written("a child's input", input)];
      if (this.children.has(name)) throw new Malformed(`two children are named ${name}`);
      this.size += Buffer.byteLength(text);
      if (this.children.size >= CHILDREN_MAX || this.size > INPUTS_MAX) {
        throw new Malformed(`a step starts at most ${CHILDREN_MAX} children, with ${INPUTS_MAX} bytes of input in all`);
      }
      this.children.set(name, text);
      this.state.additions++;
    });
  }

  /** Returns the JSON of the result with what was chosen, in the form of a marker's value. */
  close(result: string): string {
    this.isClosed = true;
    if (this.next.end && this.timer) throw new Incurable("a step that calls `end` cannot set a timer");
    const children = [...this.children].map(([name, input]) => document({ name: JSON.stringify(name), input }));
    const chosen = { ...this.next, ...this.timer, ...(children.length > 0 && { children: `[${children}]` }) };
    return Object.keys(chosen).length ? `>${document({ result, ...chosen })}` : result;
  }

  /** After a mistake, the attempt cannot commit, even if the function catches the error. */
  private make(method: string, change: () => unknown): void {
    const what = `\`${method}\``;
    if (this.isClosed) throw this.state.refuse(`${what} comes after the step's function has returned`);
    this.state.require(what, () => {
      try {
        if (this.attempt.undo) throw new Malformed("a compensation cannot choose a step, set a timer or start a child");
        change();
      } catch (error) {
        throw new Incurable(`${what}: ${(error as Error).message}`);
      }
    });
  }
}
