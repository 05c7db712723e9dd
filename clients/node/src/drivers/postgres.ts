// The driver pg.
//
// The handle sends no statement that ends the transaction. Behind it, the guard makes the server refuse COMMIT. The
// application can reach a single client past the handle, so that also gets the *fence*: its session is read-only, except
// for the block's own transaction.

import { Conflict, type Failure } from "../errors";
import type { Key } from "../receiving";
import { ignore } from "../waiting";
import { Branch, type Driver, type Method, type Native } from "./branch";
import { PostgresInbox } from "./inbox";
import { ALREADY_OPEN, CLOSED, FAILED, GUARD_TEXT, ROLLED_BACK } from "./mistakes";
import { allowPipelines, canPipeline, Pipeline } from "./pipeline";
import { mistakeIn } from "./statements";

const READ_ONLY = "default_transaction_read_only";
// True only if the transaction has begun with the same message.
const IS_NEW = "now() = statement_timestamp()";
// No database sees a deadlock that spans two of them. Only a timeout ends it.
const LOCK_TIMEOUT = "CASE current_setting('lock_timeout') WHEN '0' THEN set_config('lock_timeout', '5s', true) END";
// Past the application's parsers.
const AS_TEXT = { getTypeParser: () => String };
// The guard of a pipeline. With the same name in each block, it is prepared only once.
const GUARD = "triumvir_guard";
/** By their BEGIN. */
const pipelines = new Map<string, Pipeline>();

export const postgres: Driver = {
  kind: "postgres",
  methods: ["query"],
  branch: (...args) => new Postgres(...args),
  fail(args, error, state) {
    if (args[0]?.submit) throw error;
    const callback = callbackOf(args);
    if (callback) return process.nextTick(callback, error);
    return state ? state.reported(Promise.reject(error)) : Promise.reject(error);
  },
};

function callbackOf(args: Native[]): Method | undefined {
  return [args[2], args[1], args[0]?.callback].find((one) => typeof one === "function");
}

export class Postgres extends Branch {
  private guard = `triumvir_${this.visit.state.id.replaceAll("-", "")}`;
  private unfence = "";
  private isOurs = false;
  private hasBegun = false;
  /** The last error of a statement. If the application has swallowed a deadlock, the work is still retried. */
  private failure?: Failure;

  async begin(): Promise<void> {
    if (this.lender.isSingle) await this.fence();
    else if (canPipeline(this.connection) && !this.visit.state.step) return this.startAhead();
    await this.start();
  }

  async prepare(): Promise<void> {
    const { participant, state } = this.visit;
    await this.send(`CLOSE ${this.guard}; ${this.unfence}PREPARE TRANSACTION 'triumvir/${participant}/${state.id}'`);
    this.end(true);
  }

  async commit(): Promise<void> {
    await this.send(`CLOSE ${this.guard}; ${this.unfence}COMMIT`);
    this.end(true);
  }

  /** Commits what the package has done so far, and begins again. */
  async restart(): Promise<void> {
    await this.send(`CLOSE ${this.guard}; COMMIT`);
    await this.start();
  }

  inbox(key: Key): PostgresInbox {
    return new PostgresInbox(this, key);
  }

  async ask(text: string): Promise<string | undefined> {
    const results = await this.send({ text, rowMode: "array", types: AS_TEXT });
    const [row] = (Array.isArray(results) ? results.at(-1) : results).rows;
    return row && (row[0] ?? "");
  }

  override error(mistake: string, cause?: unknown) {
    return super.error(mistake, (mistake === FAILED && this.failure) || cause);
  }

  override lostBeforeBegin(): Error | undefined {
    const lost: Failure | undefined = this.hasBegun ? undefined : this.lost;
    // A function has run DEALLOCATE unseen.
    return lost?.code === "26000" ? new Conflict(`${this.visit.participant}: ${lost.message}`) : lost;
  }

  protected async rollBack(): Promise<boolean> {
    if (this.isOurs) await this.send(`ROLLBACK; ${this.unfence}`);
    return true;
  }

  protected close(): void {
    this.connection.end(ignore);
    this.connection.connection?.stream.destroy();
  }

  protected replacement(name: string | symbol): Method | undefined {
    if (name === "query") return (...args) => this.query(args);
    if (name === "release" && !this.lender.isSingle) return (isBroken) => void (isBroken && this.note(CLOSED));
    if (name !== "end") return undefined;
    return async (callback) => {
      this.note(CLOSED);
      callback?.();
    };
  }

  protected explain({ code }: Failure): string | undefined {
    if (!this.hasBegun) return code === "25P02" || code === "25001" ? ALREADY_OPEN : undefined;
    if (code !== "34000") return code === "25P02" ? FAILED : undefined;
    // The guard is gone.
    if (!this.unfence) this.visit.state.leak = `${this.visit.participant}: ${ROLLED_BACK}`;
    return ROLLED_BACK;
  }

  protected override observe(error: Failure): Error {
    if (error.code === "25P02") return this.error(FAILED, error);
    return (this.failure = error);
  }

  private async fence(): Promise<void> {
    const { _connected, _connecting } = this.connection;
    // Its queries would wait for ever.
    if (_connected === false && !_connecting) throw this.error("the client is not connected: await its `connect()`");
    // Behind a pooler, a setting would stay behind for other clients.
    const isDue = `${this.isDirect()} AND current_setting('${READ_ONLY}') = 'off'`;
    const set = await this.ask(
      `SELECT CASE WHEN ${isDue} THEN set_config('${READ_ONLY}', 'on', false) END WHERE ${IS_NEW}`,
    );
    if (set === undefined) throw this.error(ALREADY_OPEN);
    if (set) this.unfence = `SET ${READ_ONLY} = off; `;
  }

  /** A condition in SQL. Behind a pooler, the driver knows another number. */
  private isDirect(): string {
    return `pg_backend_pid() = ${Number(this.connection.processID) || 0}`;
  }

  private beginning(): string {
    const { isolation } = this.visit;
    return `BEGIN${isolation ? ` ISOLATION LEVEL ${isolation}` : ""}${this.unfence && " READ WRITE"}`;
  }

  private async start(): Promise<void> {
    const { step } = this.visit.state;
    this.isOurs = true;
    const isDirect = await this.ask(
      `${this.beginning()}; ${declaration(this.guard)}; ` +
        `SELECT (${this.isDirect()})::text, ${LOCK_TIMEOUT}${step ? `, ${idleTimeout(step.millis)}` : ""} WHERE ${IS_NEW}`,
    );
    if (isDirect === undefined) throw this.error(ALREADY_OPEN);
    if (isDirect === "true" && !this.lender.isSingle) allowPipelines(this.connection);
    this.hasBegun = true;
  }

  /** As `start`, but the answer comes with that of the first query. */
  private startAhead(): void {
    const begin = this.beginning();
    const pipeline = pipelines.get(begin) ?? new Pipeline([begin, declaration(GUARD), `SELECT ${LOCK_TIMEOUT}`]);
    pipelines.set(begin, pipeline);
    this.guard = GUARD;
    this.isOurs = true;
    // A query that follows at once gets into the same packet.
    const { stream } = this.connection.connection;
    stream.cork();
    pipeline.send(this.connection, () => (this.hasBegun = true), this.onError);
    process.nextTick(() => {
      stream.uncork();
      // Until it has answered, the server does not apply idle_in_transaction_session_timeout.
      if (this.isActive) this.fetchAnswers();
    });
  }

  /** Ends the pipeline with an empty query, unless another one does. */
  private fetchAnswers(): void {
    if (!this.hasBegun && this.connection.readyForQuery) this.call("query", "", ignore);
  }

  private query(args: Native[]): unknown {
    const { state } = this.visit;
    const [query, values] = args;
    const mistake = mistakeIn(query?.text ?? query?.cursor?.text ?? query);
    const refusal = this.refusal(mistake) ?? (mistake && query.submit && this.error(mistake));
    if (refusal) return postgres.fail(args, refusal, state);
    if (query?.submit) {
      this.hasStreams = true;
      // Some read the socket themselves, and would take the pipeline's answers for their own.
      this.fetchAnswers();
      return this.call("query", ...args);
    }
    const start = (done: Method) => {
      if (mistake) return this.call("query", "", done);
      // Some versions of pg write the callback into the object, which the application may use again.
      const own = query && typeof query === "object" ? { ...query, text: query.text, values: query.values } : query;
      return this.call("query", own, typeof values === "function" ? undefined : values, done);
    };
    const callback = callbackOf(args);
    if (callback) return this.track(callback, start);
    const result = new Promise((resolve, reject) => {
      this.track((error, rows) => (error ? reject(error) : resolve(rows)), start);
    }).catch((error) => {
      // As in pg: the stack leads to the application, not to the socket.
      Error.captureStackTrace(error);
      // The block fails even if nobody awaits this.
      state.reported(result);
      throw error;
    });
    return result;
  }
}

/** COMMIT evaluates a holdable cursor, and this one fails. After any end of the transaction, CLOSE fails. */
function declaration(guard: string): string {
  return `DECLARE ${guard} CURSOR WITH HOLD FOR SELECT ('${GUARD_TEXT}, backend ' || pg_backend_pid())::int`;
}

/** A worker that hangs in a step loses its locks with its attempt. */
function idleTimeout(millis: number): string {
  const name = "'idle_in_transaction_session_timeout'";
  const isLonger = `current_setting(${name})::interval NOT BETWEEN '1ms' AND '${millis}ms'`;
  return `CASE WHEN ${isLonger} THEN set_config(${name}, '${millis}', true) END`;
}
