import { randomUUID } from "node:crypto";
import type { Triumvir } from "./client.js";
import type { Exchange } from "./cluster/exchange.js";
import { DENIED } from "./cluster/protocol.js";
import { sagaPath, word, written } from "./cluster/saga-data.js";
import { checkOptions } from "./common/checks.js";
import { Refused, Terminated } from "./common/errors.js";
import { type Abortable, Backoff } from "./common/waiting.js";
import type { SagaDescription } from "./sagas/description.js";
import { drawnId, refusedAtOnce, signalFields, signalIn, type SignalOptions } from "./sagas/signals.js";

// How long one request waits for a saga's end. With the replica's own 10 seconds, it is below the timeout of a request.
const END_WAIT = 4000;

/** One saga. After `Unknown` or an aborted `signal`, retry the call. A signal that queues then needs its own `id`. */
export class SagaHandle {
  constructor(
    private readonly client: Triumvir,
    /** The saga's name, `KIND/KEY`. */
    readonly name: string,
  ) {}

  /** Returns where the saga is now. */
  describe(options: Abortable = {}): Promise<SagaDescription> {
    return this.ask({ call: "describe", method: "GET", path: "", body: "" }, options);
  }

  /**
   * Waits for the saga's end, also through an outage of the cluster. A stuck saga has not ended. Rejects with
   * `Terminated` if an operator has ended it. Once the cluster has answered, the wait also outlasts an expired token or
   * a revocation.
   */
  async wait(options: Abortable = {}): Promise<"done" | "undone"> {
    const path = `?wait=${END_WAIT}ms`;
    const exchange: Exchange = { call: "describe", method: "GET", path, body: "", patience: Infinity, wait: END_WAIT };
    let backoff: Backoff | undefined;
    for (let wasAccepted = false; ; wasAccepted = true) {
      const saga = await this.ask(exchange, options).catch((error) => {
        if (!(wasAccepted && error instanceof Refused && error.code === DENIED)) throw error;
        if (!backoff) this.client.cluster.warn(`the wait for ${this.name} goes on, and needs new credentials: ${error}`);
        return (backoff ??= new Backoff()).pause(options.signal);
      });
      if (!saga) continue;
      const { state, cause } = saga;
      backoff = undefined;
      if (state === "done" || state === "undone") return state;
      if (state === "terminated") throw new Terminated(this.name, cause ?? undefined);
    }
  }

  /**
   * Sends a signal at once, even before the saga has reached its wait. For a plain wait, the first signal wins. Those for
   * a wait with `signals` queue, so pass the same `id` if you retry the call. Inside a transaction, this form is
   * refused: pass the option `transaction`, or use `independent`.
   */
  signal(name: string, value?: unknown, options?: Omit<SignalOptions, "transaction">): Promise<SagaDescription>;
  /**
   * With the option `transaction`, the signal arrives if and only if that commits. If that is a step, and the saga does
   * not take the signal, the step can catch `Refused` and still commit.
   */
  signal(name: string, value: unknown, options: SignalOptions): Promise<void>;
  signal(name: string, value?: unknown, options: SignalOptions = {}): Promise<SagaDescription | void> {
    if (!options?.transaction) return refusedAtOnce("signal") ?? this.signalNow(name, value, options);
    const checked = () => {
      checkOptions(options, "signal", "id", "transaction");
      return { saga: this.name, fields: signalFields(name, value, drawnId(options.id)) };
    };
    return signalIn(this.client.runner, options.transaction, checked, options.signal);
  }

  /**
   * Undoes the saga, or rejects with `Refused` because it comes too late. The field `cancel` of its result says whether
   * a running step can still prevent that. It is sent at once, so it is refused inside a transaction: call
   * it in a function for `onCommit` or in a `call` step, or use `independent`.
   */
  cancel(options: Abortable = {}): Promise<SagaDescription> {
    // The id keeps a retry from undoing the successor.
    const path = `/cancel?id=${randomUUID()}`;
    const exchange: Exchange = { call: "change", method: "POST", path, body: "{}", isAlone: true };
    return refusedAtOnce("cancel") ?? this.ask(exchange, options);
  }

  private async signalNow(name: string, value: unknown, options: SignalOptions): Promise<SagaDescription> {
    checkOptions(options, "signal", "id", "transaction");
    const path = `/signals/${word("a signal's name", name)}?id=${encodeURIComponent(drawnId(options.id))}`;
    const body = written("the signal", value);
    return this.ask({ call: "change", method: "POST", path, body }, { signal: options.signal });
  }

  private async ask(exchange: Exchange, options: Abortable): Promise<SagaDescription> {
    checkOptions(options, "signal");
    const path = sagaPath(this.name) + exchange.path;
    return (await this.client.cluster.ask({ ...exchange, ...options, path })) as unknown as SagaDescription;
  }
}
