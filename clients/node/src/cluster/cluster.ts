// What a client asks the cluster, and what the answers mean.

import { checkedId, checkFunction } from "../common/checks.js";
import { type Answer, Conflict, Refused, shown, Unavailable, Unknown } from "../common/errors.js";
import { document } from "../common/values.js";
import { onAbort } from "../common/waiting.js";
import { Clock, newId } from "./clock.js";
import type { CredentialPaths } from "./credentials.js";
import { changes, type Exchange, explain, type Logger, mayBeApplied, type Outcome, send } from "./exchange.js";
import { type Offering, Offers } from "./offers.js";
import {
  type Commit,
  DOWN,
  type Identity,
  MALFORMED,
  type MarkerSql,
  type Next,
  type Release,
  type Signal,
  TOO_LARGE,
} from "./protocol.js";
import { Replicas } from "./replicas.js";
import { sagaPath, stepOf } from "./saga-data.js";
import { traceContext } from "./trace.js";
import { Transport } from "./transport.js";

// Before the work begins, nothing is locked, so the application can be told soon.
const BEGIN_PATIENCE = 10_000;
/** Databases roll back by themselves what nobody commits, so a failure need not wait long for the cluster. */
export const ABORT_PATIENCE = 3000;
const [BEGIN, BEGIN_WITH_OFFERS] = ["/v1/transactions", "/v1/transactions?carries=true"];
// What the status of the answer to an abort says.
const OUTCOMES: Partial<Record<number, Outcome>> = { 200: "aborted", 409: "committed", 410: "expired" };

export interface Settings extends CredentialPaths {
  replicas?: readonly string[] | string;
  patience?: number;
  logger?: Logger;
}

type Wait = "applied" | "recorded";
type Statements = { first: string[] };

/** What the cluster says about a database. */
export interface Database {
  kind: string;
  /** The kind `mariadb` includes MySQL. The first branch asks the server. */
  isMariadb?: boolean;
  identity?: Identity;
  /** When the cluster must be asked again, by `performance.now()`. */
  expires?: number;
}

/** A replica knows no identity until the adapter has connected to it. Such an answer is used for so many milliseconds. */
const WITHOUT_IDENTITY = 1000;

export class Cluster {
  readonly offers = new Offers((participant) => this.askForOffer(participant));
  readonly replicas: Replicas;
  readonly transport: Transport;
  readonly patience: number;
  /** The databases that were up at the last question. */
  private readonly databases = new Map<string, Database>();
  /** After so many milliseconds without an answer, a request also goes to the next replica. */
  hedge = 250;
  /** The same for all replicas of one cluster. A new cluster has none at first. */
  private id?: string;
  clock?: Clock;
  /** The last `clock`, also after a failure has put that in doubt. */
  private lastClock?: Clock;
  private markers?: Promise<unknown>;
  readonly logger: Logger;

  constructor({ replicas, credentials, tokenFile, patience = 60_000, logger = console }: Settings) {
    if (typeof patience !== "number" || !(patience >= 0)) {
      throw new TypeError(`patience is a number of milliseconds: ${shown(patience)}`);
    }
    checkFunction(logger?.warn);
    this.replicas = new Replicas(replicas);
    this.transport = new Transport({ credentials, tokenFile }, this.replicas, (message) => this.warn(message));
    this.patience = patience;
    this.logger = logger;
  }

  warn(message: string): void {
    this.log("warn", message);
  }

  /** A logger needs only `warn`. */
  error(message: string): void {
    this.log(typeof Object(this.logger).error === "function" ? "error" : "warn", message);
  }

  close(): void {
    this.transport.close();
  }

  /** A new id without a request. There is none without a connection, so that no work begins in vain. */
  localId(): string | undefined {
    return this.transport.isConnected(this.replicas.current) ? this.clock?.id() : undefined;
  }

  /** A new id without a request, whose time may be wrong. */
  guessId(): string {
    return newId(this.lastClock?.now() ?? Date.now());
  }

  async fetchId(signal?: AbortSignal): Promise<string> {
    return checkedId((await this.begin([], signal)).id);
  }

  /** Whether both clients reach one cluster, if that is known. */
  isSame(other: Cluster): boolean | undefined {
    if (other === this || this.replicas.overlap(other.replicas)) return true;
    return this.id && other.id ? this.id === other.id : undefined;
  }

  async identify(): Promise<void> {
    if (!this.id) await this.begin([]);
  }

  /** What `check` has returned last, if that still holds. */
  known(participant: string): Database | undefined {
    const database = this.databases.get(participant);
    return performance.now() < (database?.expires ?? Infinity) ? database : undefined;
  }

  /** Describes a database. Refuses other participants, and those that are down. */
  async check(participant: string, signal?: AbortSignal): Promise<Database> {
    const answer = await this.begin([participant], signal, BEGIN_WITH_OFFERS);
    const [{ kind, identity, first, ...offering }] = answer.participants as (Database & Statements & Offering)[];
    if (!first.length) {
      throw new Refused(`${participant} (${kind}) cannot use your own transaction: use \`add\``, { answer: {} });
    }
    const expires = identity ? undefined : performance.now() + WITHOUT_IDENTITY;
    const database = { kind, identity: identity ?? undefined, expires };
    this.databases.set(participant, database);
    this.offers.hear(participant, offering);
    return database;
  }

  /** Whether none of these participants is down. */
  async isBack(participants: readonly string[], signal?: AbortSignal): Promise<boolean> {
    try {
      await this.begin(participants, signal);
      return true;
    } catch (error) {
      if (error instanceof Unavailable && error.participants.length) return false;
      throw error;
    }
  }

  /** Commits all parts, or none. */
  async commit(commit: Commit, signal?: AbortSignal): Promise<void> {
    if (!commit.parts.size && !commit.result) return;
    const next = commit.step?.next();
    const exchange = commitRequest(commit, "applied", signal, next);
    let { status, answer } = await send(this, exchange);
    if (answer.code === DOWN) {
      this.databases.clear();
      if (!exchange.inDoubt || (await this.settle(commit, signal)) === "aborted") {
        throw new Unavailable(explain(answer), [...commit.parts.keys()], answer);
      }
      ({ status, answer } = await send(this, { ...exchange, isUrgent: false }));
    }
    if (status >= 300) {
      // The id may be the reason.
      if (status !== 409) this.clock = undefined;
      // The reason `bad-result` has one of these codes. A choice that is refused is just as final.
      if (commit.step && [MALFORMED, TOO_LARGE].includes(String(answer.code))) {
        commit.step.malformed = String(answer.detail || answer.title);
      }
      throw new (answer.retry === "new-transaction" ? Conflict : Refused)(explain(answer), { answer });
    }
    commit.results = answer.results as Commit["results"];
    if (answer.next) next?.take(answer.next as Answer);
  }

  /** Sends the commit request of carried votes. Returns the final answer, if one comes within so many milliseconds. */
  async tryCommit(commit: Commit, wait: Wait, millis: number, signal?: AbortSignal): Promise<Answer | undefined> {
    const limit = new AbortController();
    const [timer, forget] = [setTimeout(() => limit.abort(), millis), onAbort(signal, () => limit.abort())];
    const exchange = commitRequest(commit, wait, limit.signal);
    try {
      const { status, answer } = await send(this, exchange);
      commit.isInDoubt = exchange.inDoubt || status < 300;
      return answer;
    } catch (error) {
      commit.isInDoubt ||= !(error instanceof Unavailable);
      return error instanceof Unknown ? error.answer : undefined;
    } finally {
      clearTimeout(timer);
      forget();
    }
  }

  async abort(
    id: string,
    participants: readonly string[],
    { step, traceback, passed, ...limits }: Release & { patience?: number; signal?: AbortSignal },
  ): Promise<Outcome> {
    const path = `/v1/transactions/${id}/abort`;
    const body = withField(JSON.stringify({ participants, step, traceback }), "passed", passed);
    const exchange: Exchange = { call: "abort", method: "POST", path, body, id, ...limits };
    const { status, answer } = await send(this, exchange);
    const outcome = OUTCOMES[status];
    if (outcome) return outcome;
    if (!exchange.inDoubt) throw new Refused(explain(answer), { answer });
    throw new Unknown(explain(answer), id, mayBeApplied(answer) ? answer : undefined);
  }

  /** Starts a saga, if and only if the transaction `id` commits. */
  start(name: string, input: string, id: string | null, signal?: AbortSignal): Promise<Answer> {
    const body = document({ input, transaction: JSON.stringify(id) });
    return this.ask({ call: "change", method: "PUT", path: sagaPath(name), body, headers: traceContext(), signal });
  }

  /** Sends a signal, which arrives if and only if the transaction `id` commits. */
  signal({ saga, fields }: Signal, id: string | null, signal?: AbortSignal): Promise<Answer> {
    const body = document({ ...fields, ...(id && { transaction: `"${id}"` }) });
    const path = `${sagaPath(saga)}/signals`;
    return this.ask({ call: "change", method: "POST", path, body, headers: traceContext(), signal });
  }

  /** The statements of local steps, by the kind of database. */
  markerSql(): Promise<Record<string, MarkerSql>> {
    this.markers ??= this.ask({ call: "markers", method: "GET", path: "/v1/markers", body: "" }).catch((error) => {
      this.markers = undefined;
      throw error;
    });
    return this.markers as Promise<Record<string, MarkerSql>>;
  }

  /** Sends a request that succeeds only with the status 200. */
  async ask(exchange: Exchange): Promise<Answer> {
    const { status, answer } = await send(this, exchange);
    if (status === 200) return answer;
    if (changes(exchange) && exchange.inDoubt) {
      // The refusal of a retry says nothing about an earlier request.
      throw new Unknown(`the change may be made, so retry the call: ${explain(answer)}`, "", answer);
    }
    throw new Refused(explain(answer), { answer });
  }

  private log(level: "warn" | "error", message: string): void {
    try {
      Object(this.logger)[level](`triumvir: ${message}`);
    } catch {
      // The error of a logger must not take the place of an outcome.
    }
  }

  /** Finds out how a transaction ends whose commit request may still be on its way. */
  private settle(commit: Commit, signal?: AbortSignal): Promise<Outcome> {
    return this.abort(commit.id, commit.preparedParts(), { signal }).catch((error) => {
      throw error instanceof Refused ? new Unknown(error.message, commit.id) : error;
    });
  }

  /**
   * Asks one replica once, without a warning and without keeping the process alive. The answer also renews the clock,
   * so that no transaction has to wait for that.
   */
  private async askForOffer(participant: string): Promise<void> {
    const request = { method: "POST", path: BEGIN_WITH_OFFERS, body: JSON.stringify({ participants: [participant] }) };
    const reply = await this.transport.send(this.replicas.current, request);
    if (!("status" in reply) || reply.status !== 200) return;
    const { id, participants } = JSON.parse(reply.text);
    this.clock = this.lastClock = new Clock(checkedId(id));
    this.offers.hear(participant, participants[0]);
  }

  private async begin(participants: readonly string[], signal?: AbortSignal, path = BEGIN): Promise<Answer> {
    const answer = await this.ask({
      call: "begin",
      method: "POST",
      path,
      body: JSON.stringify({ participants }),
      patience: Math.min(this.patience, BEGIN_PATIENCE),
      isUrgent: true,
      signal,
    }).catch((error) => {
      throw error instanceof Refused && error.answer?.code === DOWN
        ? new Unavailable(error.message, participants, error.answer)
        : error;
    });
    this.clock = this.lastClock = new Clock(checkedId(answer.id));
    this.id = typeof answer.cluster === "string" ? answer.cluster : undefined;
    return answer;
  }
}

/** Adds a field to the JSON of an object that is not empty. `value` is JSON, too. */
function withField(object: string, name: string, value?: string): string {
  return value === undefined ? object : `${object.slice(0, -1)},"${name}":${value}}`;
}

function commitRequest(commit: Commit, wait: Wait, signal?: AbortSignal, next?: Next): Exchange {
  const { id, result } = commit;
  const parts = [...commit.parts].map(([name, part]) => document({ at: JSON.stringify(name), ...part }));
  const report = result && withField(stepOf(result), "passed", commit.step?.passed());
  const step = report ? `,"step":${withField(report, "next", next?.claim)}` : "";
  const votes = commit.votes ? `,${JSON.stringify(commit.votes).slice(1, -1)}` : "";
  const until = wait === "applied" ? "" : `,"wait":"${wait}"`;
  return {
    call: "commit",
    method: "POST",
    path: `/v1/transactions/${id}/commit`,
    body: `{"parts":[${parts}],"first_attempt":"${commit.firstAttempt}"${step}${votes}${until}}`,
    headers: traceContext(),
    isUrgent: commit.preparedParts().length > 0,
    inDoubt: commit.isInDoubt,
    id,
    signal,
  };
}
