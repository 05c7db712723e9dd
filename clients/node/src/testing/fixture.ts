import { briefly } from "../common/waiting.js";
import { type Shape, shapeOf } from "../drivers/shapes.js";
import type { Registry } from "../transaction/holdings.js";
import type { Fixture } from "../transaction/runner.js";
import type { State } from "../transaction/state.js";
import { Outer } from "./enclosed.js";

/** What a `TestServer` knows about the work of its clients in this process. */
export class ServerFixture implements Fixture {
  /** The transactions of the test, by the name of their database, and by the pool that is registered for it. */
  private readonly outers = new Map<unknown, Outer>();
  private readonly attempts = new Map<State, Promise<void>>();
  /** Whether an attempt with functions for `onCommit` has ended since `finishSteps`. */
  private hasRunHooks = false;

  get isEnclosing(): boolean {
    return this.outers.size > 0;
  }

  enclose(name: string, connection: object, databases: Registry): void {
    const outer = new Outer(name, connection);
    const misfit = outer.misfit(databases[name]);
    this.outers.get(name)?.close();
    if (misfit) throw misfit;
    this.outers.set(name, outer).set(shapeOf(databases[name])?.core ?? name, outer);
  }

  registry(databases: Registry): Registry {
    const replaced = (name: string, usual: object) => this.outerOf(name, shapeOf(usual))?.driverFor(usual) ?? usual;
    return Object.fromEntries(Object.entries(databases).map(([name, usual]) => [name, replaced(name, usual)]));
  }

  follow(state: State, ended: Promise<void>): void {
    const forget = () => {
      this.attempts.delete(state);
      this.hasRunHooks ||= state.phase === "committed" && state.hooks.length > 0;
    };
    this.attempts.set(state, ended.then(forget, forget));
  }

  /** Waits for the attempts whose functions have ended. Returns whether hooks have run, which can make more steps due. */
  async finishSteps(): Promise<boolean> {
    await Promise.all([...this.attempts].map(([{ phase }, ended]) => phase !== "open" && ended));
    const { hasRunHooks } = this;
    this.hasRunHooks = false;
    return hasRunHooks;
  }

  /** The server learns how a step ends before its savepoint does. */
  async finishSavepoints(): Promise<void> {
    for (const { holder } of this.outers.values()) {
      if (holder && holder.entry.state.phase !== "open") await briefly(holder.ended);
    }
  }

  close(): void {
    for (const outer of this.outers.values()) outer.close();
  }

  private outerOf(name: string, shape?: Shape): Outer | undefined {
    return this.outers.get(name) ?? this.outers.get(shape?.core);
  }
}
