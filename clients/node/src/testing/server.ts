import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Triumvir } from "../client.js";
import { Cluster } from "../cluster/cluster.js";
import type { Exchange } from "../cluster/exchange.js";
import { DAY, kindOf } from "../cluster/saga-data.js";
import { checkOptions } from "../common/checks.js";
import { type Answer, shown } from "../common/errors.js";
import { abortable, briefly, CLEANUP, ignore } from "../common/waiting.js";
import type { Saga } from "../saga.js";
import type { Kind } from "../sagas/context.js";
import { fixtureOf, fixtures, type Runner } from "../transaction/runner.js";
import { flagsFor, hideToken } from "./cluster.js";
import { ServerFixture } from "./fixture.js";

// A test that waits in a debugger keeps its steps.
const LEASE = 300_000;
const WAIT = 30_000;
const HOOK_RUNS = "a function that a step has given to `onCommit` does not end";

/** The options of `TestServer.advance`. */
export interface AdvanceOptions {
  /** The kinds of sagas whose steps it waits for. Default: all. */
  kinds?: readonly Kind[];
  /** After so many milliseconds of real time without progress, it rejects. Default: 30,000. At most 600,000. */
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
  private readonly attached = new Map<Runner, Cluster>();
  private readonly fixture = new ServerFixture();
  private stopped?: Promise<void>;

  private constructor(
    /** The server's HTTP address, for the option `replicas` of a client. */
    readonly replicas: string[],
    private readonly end: () => Promise<void>,
  ) {
    fixtures.set(replicas[0], this.fixture);
  }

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
   * Makes `client` use this server until `stop`. `inside` has, by database, a connection of pg or mysql2 on
   * which the test has sent BEGIN. The work of all the server's clients there becomes savepoints, which the test's
   * ROLLBACK undoes.
   */
  attach({ runner }: Triumvir, options: { inside?: Record<string, object> } = {}): void {
    checkOptions(options, "inside");
    this.stopping.signal.throwIfAborted();
    const { cluster: own, workers, databases } = runner;
    if (!this.attached.has(runner)) {
      if (own instanceof TestCluster) throw new Error("the client is attached to another `TestServer`: stop that first");
      if (fixtureOf(own) !== this.fixture && [...workers].some(({ signal }) => !signal?.aborted)) {
        throw new Error("the client has a worker for another cluster, whose steps would really commit: start it after `attach`");
      }
      runner.cluster = new TestCluster(this.replicas, this.stopping.signal, this.fixture, own);
      this.attached.set(runner, own);
    }
    for (const [name, connection] of Object.entries(options.inside ?? {})) this.fixture.enclose(name, connection, databases);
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
   * and at the end, it waits until no step is due or running. So `advance(0)` lets the workers finish. At the end,
   * it also waits for the steps' functions for `onCommit`.
   */
  async advance(millis: number, options: AdvanceOptions = {}): Promise<Date> {
    checkOptions(options, "kinds", "wait");
    if (!Number.isFinite(millis) || millis < 0) throw new TypeError(`${shown(millis)} is no number of milliseconds`);
    const kinds = options.kinds?.map((kind) => kindOf("a saga's kind", kind));
    const { wait = WAIT } = options;
    for (let left = Math.ceil(millis); ; left = 0) {
      const now = await this.skip(JSON.stringify({ advance_millis: left, kinds, wait_millis: wait }));
      if (kinds?.length === 0) return now;
      const finished = abortable(this.fixture.finishSteps(), AbortSignal.timeout(Math.max(wait, CLEANUP)));
      if (!(await finished.catch((cause) => Promise.reject(new Error(HOOK_RUNS, { cause }))))) return now;
    }
  }

  private async skip(body: string): Promise<Date> {
    // The request is not idempotent. Without patience, it is sent only once.
    const limits = { patience: 0, timeout: DAY, signal: this.failure.signal };
    const cluster = new TestCluster(this.replicas, this.stopping.signal, this.fixture);
    const answer = cluster.ask({ call: "clock", method: "POST", path: "/v1/clock", body, ...limits });
    return new Date(Number((await answer.finally(() => cluster.close())).now_millis));
  }

  /** Stops the workers and the server, which rolls back what is still prepared. Rejects if a worker was not accepted. */
  stop(): Promise<void> {
    return (this.stopped ??= (async () => {
      this.stopping.abort(new Error("the `TestServer` is stopped"));
      await briefly(Promise.all(this.workers));
      this.fixture.close();
      await this.end();
      fixtures.delete(this.replicas[0]);
      for (const [runner, usual] of this.attached) {
        runner.cluster.close();
        runner.cluster = usual;
      }
      this.failure.signal.throwIfAborted();
    })());
  }
}

class TestCluster extends Cluster {
  constructor(
    replicas: string[],
    private readonly stopping: AbortSignal,
    private readonly fixture: ServerFixture,
    usual?: Cluster,
  ) {
    super({ replicas, patience: usual?.patience, logger: usual?.logger });
    // The environment may name the credentials for another cluster.
    this.transport.access = () => ({});
  }

  /** The server ends with its workers, so they need not await the answers to their last claims. */
  override ask(exchange: Exchange): Promise<Answer> {
    const signal = this.stopping;
    if (exchange.call === "describe") return super.ask(exchange).finally(() => this.fixture.finishSavepoints());
    if (exchange.call !== "claim" || signal.aborted) return super.ask(exchange);
    return super.ask({ ...exchange, signal }).catch((error) => (signal.aborted ? {} : Promise.reject(error)));
  }
}
