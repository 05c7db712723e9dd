// The connections of mysql2.

import { EventEmitter } from "node:events";
import { firstValue, type Method, type Native } from "../branches/driver.js";
import { CLOSED, FAILED, OUTLIVES } from "../branches/mistakes.js";
import { ignore } from "../common/waiting.js";
import type { Loan, Wire } from "./native.js";

// Past the application's options for rows.
const AS_TEXT = { rowsAsArray: true, nestTables: false, typeCast: (field: Native) => field.string("utf8") };

export const mysql2: Wire = {
  kind: "mariadb",
  methods: ["query", "execute", "prepare", "reset", "changeUser"],
  async query(send, statements) {
    let rows;
    for (const sql of statements) {
      rows = await new Promise((resolve, reject) => {
        send({ sql, ...AS_TEXT }, (error: unknown, result: unknown) => (error ? reject(error) : resolve(result)));
      });
    }
    return firstValue(rows);
  },
  async close(connection, isBusy) {
    // Without this goodbye, the server logs a warning. The `end` of a pool's connection would only release it.
    let { end } = connection;
    for (let above = connection; above; above = Object.getPrototypeOf(above)) end = above.end ?? end;
    if (!isBusy && isOpen(connection)) await new Promise((resolve) => end.call(connection, resolve));
    connection.destroy();
  },
  fault(connection) {
    if (isOpen(connection)) return undefined;
    return "the connection is closed. With MariaDB, each block closes its connection: use a pool";
  },
  replacement(name, loan) {
    const { gate, lender } = loan;
    switch (name) {
      case "query":
      case "execute":
        return (...args) => query(loan, name, args);
      case "prepare":
      case "reset":
      case "changeUser":
        return (...args) => mysql2.fail(args, gate.refusal(name === "prepare" ? OUTLIVES : CLOSED));
      case "end":
      case "close":
      case "destroy":
        return (callback) => {
          gate.note(CLOSED);
          callback?.();
        };
      default:
        return name === "release" && !lender.isSingle ? ignore : undefined;
    }
  },
  fail(args, error) {
    const callback = callbackOf(args);
    if (!callback) throw error;
    process.nextTick(callback, error);
    return endedCommand();
  },
};

function isOpen({ state }: Native): boolean {
  return state !== "disconnected" && state !== "error";
}

/** A pool listens for the end of the command. */
function endedCommand(): EventEmitter {
  const command = new EventEmitter();
  process.nextTick(() => command.emit("end"));
  return command;
}

/** A command from `createQuery` has its callback already. */
function callbackOf(args: Native[]): Method | undefined {
  return args.find((one) => typeof one === "function") ?? args[0]?.onResult;
}

function query(loan: Loan, name: string, args: Native[]): unknown {
  const { gate } = loan;
  const [given] = args;
  const sql = given?.sql ?? given;
  const callback = callbackOf(args);
  if (!callback && !gate.controls(sql)) {
    gate.check(sql);
    // Nobody may be listening.
    return loan.call(name, ...args).on("error", (error: unknown) => gate.note(FAILED, gate.observe(error, sql)));
  }
  let command: unknown;
  const send = (replacement?: string) =>
    new Promise<unknown[]>((resolve, reject) => {
      const done = (error: unknown, ...results: unknown[]) => (error ? reject(error) : resolve(results));
      if (replacement) command = loan.call("query", replacement, done);
      else if (!callback) command = loan.call(name, ...args, done);
      else if (given.onResult) command = loan.call(name, { ...given._queryOptions, sql, values: given.values }, done);
      else command = loan.call(name, ...args.map((one) => (one === callback ? done : one)));
    });
  gate.run(sql, send, { connection: loan }).then(
    (results) => process.nextTick(callback ?? ignore, null, ...results),
    (error) => (callback ? process.nextTick(callback, error) : gate.note(FAILED, error)),
  );
  return command ?? endedCommand();
}
