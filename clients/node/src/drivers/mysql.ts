// The driver mysql2, with MariaDB or MySQL. The server itself refuses COMMIT and ROLLBACK in an XA transaction.

import { EventEmitter } from "node:events";
import type { Failure } from "../errors";
import type { Key } from "../receiving";
import { ignore } from "../waiting";
import { Branch, type Driver, type Method, type Native } from "./branch";
import { MysqlInbox } from "./inbox";
import { ALREADY_OPEN, CLOSED, DEADLOCK, FAILED, NOT_IN_XA, OUTLIVES, ROLLED_BACK } from "./mistakes";

const XA_FORMAT = 1414943281;
// The errors of XA ROLLBACK that say that nothing is left: the id is unknown, or the server has rolled back itself.
const NOTHING_LEFT = [1397, 1402, 1613, 1614];
const TIMEOUT = "innodb_lock_wait_timeout";
const RESTORE = `SET ${TIMEOUT} = CAST(COALESCE(@triumvir_timeout, @@${TIMEOUT}) AS UNSIGNED)`;
// No database sees a deadlock that spans two of them. Only a timeout ends it. This replaces the server's default.
const shortened = (before: string) => `CAST(IF(${before} = 50, 5, ${before}) AS UNSIGNED)`;
// Past the application's options for rows.
const AS_TEXT = { rowsAsArray: true, nestTables: false, typeCast: (field: Native) => field.string() };

export const mysql: Driver = {
  kind: "mariadb",
  methods: ["query", "execute", "prepare", "reset", "changeUser"],
  branch: (...args) => new Mysql(...args),
  fail(args, error) {
    const callback = callbackOf(args);
    if (!callback) throw error;
    process.nextTick(callback, error);
    // A pool listens for the end of the command.
    const command = new EventEmitter();
    process.nextTick(() => command.emit("end"));
    return command;
  },
};

/** A pool passes a command that has its callback already. */
function callbackOf(args: Native[]): Method | undefined {
  return args.find((one) => typeof one === "function") ?? args[0]?.onResult;
}

function mistakeIn(sql: string): string | undefined {
  if (/^\s*rollback(\s+work)?[\s;]*$/i.test(sql)) return ROLLED_BACK;
  return /^\s*xa\s/i.test(sql) ? NOT_IN_XA : undefined;
}

export class Mysql extends Branch {
  private readonly xid = `'${this.visit.state.id}','${this.visit.participant}',${XA_FORMAT}`;
  /** Otherwise the id may be in use: a request that was sent twice must not roll back the work of the first one. */
  private hasStarted = false;
  private wasClean = false;

  async begin(): Promise<void> {
    if (this.lender.isSingle && this.connection._closing) {
      throw this.error("the connection is closed. With MariaDB, each block closes its connection: use a pool");
    }
    // The insert of `once` waits only for a second.
    const seconds = this.visit.once && !this.visit.state.cluster.standIn ? 1 : shortened(`@@${TIMEOUT}`);
    await this.send(`SET @triumvir_timeout = @@${TIMEOUT}, ${TIMEOUT} = ${seconds}`);
    await this.start();
  }

  async start(isolation = this.visit.isolation): Promise<void> {
    if (isolation) await this.send(`SET TRANSACTION ISOLATION LEVEL ${isolation}`);
    await this.send(`XA START ${this.xid}`);
    this.hasStarted = this.wasClean = true;
  }

  async stop(): Promise<void> {
    // It fails after a deadlock.
    await this.send(`XA END ${this.xid}`).catch(ignore);
    await this.attempt(`XA ROLLBACK ${this.xid}`, NOTHING_LEFT);
    this.hasStarted = false;
  }

  async useUsualTimeout(): Promise<void> {
    await this.send(`SET ${TIMEOUT} = ${shortened("@triumvir_timeout")}`);
  }

  async prepare(): Promise<void> {
    const { participant, state } = this.visit;
    const values = `'${participant}', '${state.id}', /*M! -connection_id() + */ 0`;
    await this.send(`INSERT INTO triumvir_branch (participant, txn, connection) VALUES (${values})`);
    // MariaDB lets others commit the branch only after its session has ended.
    const mustClose = /MariaDB/.test(this.connection._handshakePacket?.serverVersion ?? "MariaDB");
    if (!mustClose) await this.send(RESTORE);
    await this.send(`XA END ${this.xid}`);
    await this.send(`XA PREPARE ${this.xid}`);
    // Without this goodbye, the server logs a warning. The `end` of a pool's connection would only release it.
    if (mustClose) await new Promise((resolve) => this.call(this.connection._realEnd ? "_realEnd" : "end", resolve));
    this.end(!mustClose);
  }

  async commit(): Promise<void> {
    for (const sql of [RESTORE, `XA END ${this.xid}`, `XA COMMIT ${this.xid} ONE PHASE`]) await this.send(sql);
    this.end(true);
  }

  inbox(key: Key): MysqlInbox | undefined {
    return this.visit.once && new MysqlInbox(this, key);
  }

  async ask(sql: string): Promise<string | undefined> {
    return (await this.send({ sql, ...AS_TEXT }))[0]?.[0]?.toString();
  }

  /** Returns the number of an expected error. */
  attempt(sql: string, expected: number[]): Promise<number | void> {
    return this.send(sql).then(ignore, (error) =>
      expected.includes(error.errno) ? error.errno : Promise.reject(error),
    );
  }

  protected async rollBack(): Promise<boolean> {
    if (this.hasStarted) await this.stop();
    await this.send(RESTORE);
    // A transaction that somebody has left open in the pool would make every later block fail.
    return this.wasClean || this.lender.isSingle === true;
  }

  protected close(): void {
    this.connection.destroy();
  }

  protected replacement(name: string | symbol): Method | undefined {
    switch (name) {
      case "query":
      case "execute":
        return (...args) => this.query(name, args);
      case "prepare":
      case "reset":
      case "changeUser":
        return (...args) => mysql.fail(args, this.refusal(name === "prepare" ? OUTLIVES : CLOSED));
      case "end":
      case "close":
      case "destroy":
        return (callback) => {
          this.note(CLOSED);
          callback?.();
        };
      default:
        return name === "release" && !this.lender.isSingle ? ignore : undefined;
    }
  }

  protected explain({ errno, message }: Failure): string | undefined {
    if (errno === 1400 || (errno === 1568 && !this.hasStarted)) return ALREADY_OPEN;
    if (errno === 1399) return message.includes("ROLLBACK ONLY") ? DEADLOCK : NOT_IN_XA;
    return undefined;
  }

  protected override observe(error: Failure): Error {
    if (error.errno === 1213) this.note(DEADLOCK, error);
    const mistake = this.explain(error);
    if (!mistake) return error;
    this.note(mistake, error);
    return this.error(mistake, error);
  }

  private query(name: string, args: Native[]): unknown {
    const [query] = args;
    const mistake = mistakeIn(query?.sql ?? query);
    const refusal = this.refusal(mistake);
    if (refusal) return mysql.fail(args, refusal);
    const callback = callbackOf(args);
    if (mistake) return this.track(callback ?? ignore, (done) => this.call("query", "DO 0", done));
    if (callback) {
      return this.track(callback, (done) => {
        if (query.onResult) query.onResult = done;
        return this.call(name, ...args.map((one) => (one === callback ? done : one)));
      });
    }
    this.hasStreams = true;
    // Nobody may be listening.
    return this.call(name, ...args).on("error", (error: Failure) => this.note(FAILED, this.observe(error)));
  }
}
