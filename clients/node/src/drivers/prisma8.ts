// Prisma 8, on a guarded pool of pg. The gate sees the statements at the connection that Prisma's transaction has taken.

import type { Library, Native, Session } from "../branches/driver.js";
import { shownId } from "../branches/fate.js";
import type { BranchGate } from "../branches/gate.js";
import { opening } from "../branches/scopes.js";
import { Unknown } from "../common/errors.js";
import { Level } from "./levels.js";
import { watched } from "./native.js";
import { gatedQuery, pg } from "./pg.js";

const NEEDS_POOL =
  "Prisma 8 needs a guarded pool in place of its `url`. Register `postgres({ contract, pg: guarded(new pg.Pool(…)) })`, " +
  "without `guarded` around it";

export const prisma8: Library = {
  recognises: (db) => typeof db.runtime === "function" && Boolean(db.orm && db.contract),

  driver: (db) => ({
    kind: "postgres",
    async withSession(work, gate) {
      const taken = opening();
      const inside = async (tx: Native) => {
        if (!taken?.connection) throw new TypeError(NEEDS_POOL);
        await lend(taken.connection, tx, gate as BranchGate, work);
      };
      await db.transaction(inside, { timeout: null });
    },
  }),

  guard() {
    throw new TypeError(NEEDS_POOL);
  },
};

/** Prisma's transaction ends when the outcome is known, so that its cache drops the old rows after the commit. */
async function lend(connection: Native, tx: Native, gate: BranchGate, work: (session: Session) => Promise<void>) {
  const { query, release } = connection;
  const send = query.bind(connection);
  const watch = watched(pg, connection, gate, send);
  const loan = { gate, call: (_: string, ...args: unknown[]) => send(...args) };
  let isEnding = false;
  let doubt: Error | undefined;
  connection.query = (...args: unknown[]) => {
    if (!isEnding || (args[0] !== "COMMIT" && args[0] !== "ROLLBACK")) return gatedQuery(loan, args);
    return doubt && args[0] === "COMMIT" ? Promise.reject(doubt) : send(...args);
  };
  connection.release = (error: unknown) => {
    Object.assign(connection, { query, release }).release(watch.end() || error);
  };
  try {
    await work({ ...watch.session, handle: handleOf([tx], new Level(gate)), isInTransaction: true, hasHooks: true });
  } catch (error) {
    if (gate.state.phase !== "unknown") throw error;
    // After a COMMIT that has failed, Prisma's middleware knows that the work may be committed.
    doubt = new Unknown("its outcome is not known", shownId(gate.state));
  } finally {
    isEnding = true;
  }
}

/** `open` has Prisma's transaction and its savepoints. Only the innermost one takes statements, from any handle. */
function handleOf(open: Native[], level: Level): unknown {
  const { gate } = level;
  const nested = async (own: Native, work: Native, inner: Level) => {
    open.push(own);
    try {
      return await work(handleOf(open, inner));
    } finally {
      open.splice(open.indexOf(own), 1);
    }
  };
  const transaction = (work: Native) =>
    level.transaction((inner) => open.at(-1).transaction((own: Native) => nested(own, work, inner)));
  const used = () => {
    level.use(true);
    // Prisma would answer these with errors of its own, which the gate does not see.
    if (gate.lost || !gate.isOpen) gate.check();
    return open.at(-1);
  };
  return Object.create(open[0], {
    transaction: { value: transaction },
    orm: { get: () => used().orm },
    query: { value: (...args: unknown[]) => used().query(...args) },
    execute: { value: (...args: unknown[]) => gate.state.reported((async () => used().execute(...args))()) },
  });
}
