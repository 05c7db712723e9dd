import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Triumvir } from "../client";
import { Cluster } from "../cluster/cluster";
import type { Exchange } from "../cluster/exchange";
import { DAY, kindOf } from "../cluster/saga-data";
import { checkOptions } from "../common/checks";
import { type Answer, shown } from "../common/errors";
import { briefly, ignore } from "../common/waiting";
import type { Saga } from "../saga";
import type { Kind } from "../sagas/context";
import { type Runner, substitute } from "../transaction/runner";
import { flagsFor, hideToken } from "./cluster";
import { enclosed, refusingAt } from "./enclosed";

// A test that waits in a debugger keeps its steps.
const LEASE = 300_000;

/** The options of `TestServer.advance`. */
export interface AdvanceOptions {
  /** The kinds of sagas whose steps it waits for. Default: all. */
  kinds?: readonly Kind[];
  /** After so many milliseconds of real time, it rejects, and names the step. Default: 30,000. At most 600,000. */
  wait?: number;
}

/**
 * The real engine in one process and in memory, with a clock that the test can move. It needs the binary `triumvir` in
 * `PATH`. It has no TLS and takes no token, so `TRIUMVIR_TOKEN_FILE` is unset in this process while it runs.
 */
export class TestServer {
  private readonly stopping = new AbortController();
  private readonly workers: Promise<void>[] = [];
  /** Aborts with the error of a worker that the server does not accept. */
  private readonly failure = new AbortController();
  /** What the attached clients get back at the end. */
  private readonly attached = new Map<Runner, Pick<Runner, "own" | "registry" | "passedBlock">>();
  /** The registered databases that are inside a test's transaction, by their names. */
  private readonly inside = new Map<string, object>();
  private stopped?: Promise<void>;

  private constructor(
    /** The server's HTTP address, for the option `replicas` of a client. */
    readonly replicas: string[],
    private readonly end: () => Promise<void>,
  ) {}

  /** Runs `triumvir test-server`. The arguments are those of `LocalCluster.start`. */
  static async start(
    participants: Record<string, string> = {},
    options: { outboxes?: Record<string, readonly string[]> } = {},
  ): Promise<TestServer> {
    checkOptions(options, "outboxes");
    const [flags, showToken] = [flagsFor(participants, options), hideToken()];
    // It stops when its standard input closes, even if the tests are killed.
    const server = spawn("triumvir", ["test-server", ...flags]);
    let log = "";
    server.stderr.setEncoding("utf8").on("data", (more) => (log += more));
    const exit = once(server, "close").then(ignore, (error) => void (log += error)).finally(showToken);
    const line = await Promise.race([once(createInterface(server.stdout), "line"), exit]);
    if (!line) throw new Error(`\`triumvir test-server\` does not start: ${log}`);
    server.stderr.removeAllListeners("data").on("data", (warning) => process.stderr.write(warning));
    return new TestServer([JSON.parse(line[0]).http], () => (server.stdin.destroy(), exit));
  }

  /**
   * Makes `client` use this server until `stop`. `inside` has, by registered database, a connection of pg or mysql2 on
   * which the test has sent BEGIN. The client's work there becomes savepoints, which the test's ROLLBACK undoes.
   */
  attach({ runner }: Triumvir, options: { inside?: Record<string, object> } = {}): void {
    checkOptions(options, "inside");
    this.stopping.signal.throwIfAborted();
    if (substitute.cluster) throw new Error("the fake replaces every cluster: stop it before you use a `TestServer`");
    const { own, registry, passedBlock } = runner;
    const usual = this.attached.get(runner) ?? { own, registry, passedBlock };
    if (usual.own instanceof TestCluster) throw new Error("the client is attached to another `TestServer`: stop that first");
    if (runner.own === usual.own) runner.own = new TestCluster(this.replicas, this.stopping.signal, usual.own);
    this.attached.set(runner, usual);
    runner.passedBlock = refusingAt(this.inside, usual.passedBlock);
    for (const [name, connection] of Object.entries(options.inside ?? {})) {
      runner.registry = { ...runner.registry, [name]: enclosed(name, usual.registry[name], connection) };
      this.inside.set(name, usual.registry[name]);
    }
  }

  /** Attaches the clients of these sagas, and runs a worker for each in the background until `stop`. */
  work(...sagas: Pick<Saga, "work">[]): void {
    for (const saga of sagas) {
      this.attach((saga as Saga)["client"]);
      const worker = saga.work({ signal: this.stopping.signal, lease: LEASE });
      this.workers.push(worker.catch((error) => this.failure.abort(error)));
    }
  }

  /**
   * Lets so many milliseconds pass for sagas, from one timer to the next, and returns their new time. Before each jump
   * and at the end, it waits until no step is due or running. So `advance(0)` lets the workers finish.
   */
  async advance(millis: number, options: AdvanceOptions = {}): Promise<Date> {
    checkOptions(options, "kinds", "wait");
    if (!Number.isFinite(millis) || millis < 0) throw new TypeError(`${shown(millis)} is no number of milliseconds`);
    const kinds = options.kinds?.map((kind) => kindOf("a saga's kind", kind));
    const body = JSON.stringify({ advance_millis: Math.ceil(millis), kinds, wait_millis: options.wait });
    // The request is not idempotent. Without patience, it is sent only once.
    const limits = { patience: 0, timeout: DAY, signal: this.failure.signal };
    const cluster = new TestCluster(this.replicas, this.stopping.signal);
    const answer = cluster.ask({ call: "clock", method: "POST", path: "/v1/clock", body, ...limits });
    return new Date(Number((await answer.finally(() => cluster.close())).now_millis));
  }

  /** Stops the workers and the server, which rolls back what is still prepared. Rejects if a worker was not accepted. */
  stop(): Promise<void> {
    return (this.stopped ??= (async () => {
      this.stopping.abort(new Error("the `TestServer` is stopped"));
      await briefly(Promise.all(this.workers));
      await this.end();
      for (const [runner, usual] of this.attached) {
        runner.own.close();
        Object.assign(runner, usual);
      }
      this.failure.signal.throwIfAborted();
    })());
  }
}

class TestCluster extends Cluster {
  constructor(
    replicas: string[],
    private readonly stopping: AbortSignal,
    usual?: Cluster,
  ) {
    super({ replicas, patience: usual?.patience, logger: usual?.logger });
    // The environment may name the credentials for another cluster.
    this.transport.access = () => ({});
  }

  /** The server ends with its workers, so they need not await the answers to their last claims. */
  override ask(exchange: Exchange): Promise<Answer> {
    const signal = this.stopping;
    if (exchange.call !== "claim" || signal.aborted) return super.ask(exchange);
    return super.ask({ ...exchange, signal }).catch((error) => (signal.aborted ? {} : Promise.reject(error)));
  }
}
