// A session on one connection of pg or mysql2, whose statements the gate sees below any library.

import type { Driver, Method, Native } from "../branches/driver.js";
import type { Fate } from "../branches/fate.js";
import type { BranchGate } from "../branches/gate.js";
import { SHARED } from "../branches/mistakes.js";
import type { Lender } from "../branches/source.js";
import { NotPrepared } from "../common/errors.js";
import { shared } from "../common/shared.js";

/** How to talk to the connections of pg, or of mysql2. */
export interface Wire {
  kind: "postgres" | "mariadb";
  /** The methods of a connection that can change data, or end a transaction. */
  methods: string[];
  /** `Session.query`, given the connection's method `query`. */
  query(send: Method, statements: readonly string[]): Promise<unknown>;
  /** With `isBusy`, a statement still runs, and nobody waits for it. */
  close(connection: Native, isBusy: boolean): Promise<unknown>;
  /** Why a single connection cannot be used. */
  fault(connection: Native): string | undefined;
  /** The handle's own method of this name. */
  replacement(name: string | symbol, loan: Loan): Method | undefined;
  /** Lets a call with these arguments fail in the way that its caller expects. */
  fail(args: Native[], error: unknown, state?: Fate): unknown;
}

/** What a handle works with. Each handle has its own. */
export interface Loan {
  gate: BranchGate;
  lender: Lender;
  /** Calls the driver's own method. */
  call(name: string, ...args: unknown[]): Native;
}

/** The connections that are in a block now, each with a function to call when it is free. */
export const owners = shared("owners", () => new WeakMap<object, { onEnd?(): void }>());
/** A property that only handles have. */
export const IS_HANDLE = Symbol.for("triumvir.handle");

/** `wrap` makes the handle of the library above the connection. */
export function nativeDriver(wire: Wire, lender: Lender, wrap: (lend: () => Native) => unknown): Driver {
  return {
    kind: wire.kind,
    async withSession(work, gate) {
      const connection = await lender.acquire();
      const fault = owners.has(connection) ? SHARED : lender.isSingle && wire.fault(connection);
      if (fault) throw new NotPrepared(fault);
      const owner: { onEnd?(): void } = {};
      owners.set(connection, owner);
      const call: Loan["call"] = (name, ...args) =>
        (lender.originals?.[name] ?? connection[name]).apply(connection, args);
      const lend = () => {
        const loan = { gate: gate as BranchGate, lender, call };
        return new Proxy(connection, {
          get: (target, name) => name === IS_HANDLE || (wire.replacement(name, loan) ?? target[name]),
        });
      };
      // A pool's users believe that each has its own connection.
      const main = lender.isSingle && lend();
      const watch = watched(wire, connection, gate as BranchGate, (...args) => call("query", ...args));
      try {
        await work({ ...watch.session, handle: wrap(main ? () => main : lend) });
      } finally {
        owners.delete(connection);
        lender.release(connection, watch.end());
        owner.onEnd?.();
      }
    },
  };
}

/** The part of a session that needs only the connection. `end` returns whether that is closed. */
export function watched(wire: Wire, connection: Native, gate: BranchGate, send: Method) {
  let isClosed = false;
  const onError = (error: Error) => gate.lose(error);
  // Without a listener, a lost connection would end the process.
  connection.on("error", onError);
  return {
    session: {
      connection,
      // `query` sends all its statements as one message.
      joinsStatements: true,
      showsStatements: true,
      query: (statements: readonly string[]) => wire.query(send, statements),
      close: () => ((isClosed = true), wire.close(connection, gate.isBusy || Boolean(gate.lost))),
    },
    end: () => (isClosed || connection.removeListener("error", onError), isClosed),
  };
}
