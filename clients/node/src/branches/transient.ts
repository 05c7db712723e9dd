// Decides whether work that has failed is done again.

import { AlreadyDone, causes, codeOf, Conflict, type Failure, serverCode, Unavailable, Unknown } from "../common/errors.js";
import { shared } from "../common/shared.js";

// The classes of SQLSTATE for deadlocks and conflicts, and for a lack of disk, memory, connections or prepared
// transactions. 55P03 is a lock timeout. In MariaDB and MySQL, most errors have only the SQLSTATE HY000, so their numbers count.
const CONTENTION =
  /^(40...|53...|55P03|1020|1021|1037|1040|1041|1114|1135|1203|1205|1206|1213|1226|1402|1613|1614|1637|3572)$/;
// A lock timeout, or too many connections.
const CONGESTION = /^(55P03|1205|53300|1040)$/;
// A lost connection, or a server that starts or stops. The numbers from 45000 on are those of MariaDB's connector.
const SERVER_GONE = /^(08...|57P0[123]|1053|1927|4031|450(0[19]|1[239]|2[68]))$/;
// The same in the words of sockets, mysql2, postgres.js and Prisma.
const SOCKET_GONE =
  /^(ECONN(REFUSED|RESET|ABORTED)|EPIPE|ETIMEDOUT|PROTOCOL_CONNECTION_LOST|CONNECT(ION_CLOSED|_TIMEOUT)|P10(01|08|17))$/;
const DRIVER_GONE = /Connection terminated (unexpectedly|due to)|is not queryable|connection is in closed state/;

/** The errors of the connections of blocks, and of taking them from their pools. */
const ofBlocks = shared("errors of blocks", () => new WeakSet<object>());
const refusedLocks = shared("refused locks", () => new WeakSet<object>());

export function noteErrorOfBlock(error: unknown): void {
  for (const one of causes(error)) ofBlocks.add(one);
}

/** Keeps the error of a statement from being retried, if that has asked not to wait for a lock. */
export function noteRefusedLock(error: unknown, sql = ""): void {
  const chain = causes(error);
  const code = serverCode(error);
  const isRefused = ({ routine, message, originalMessage, sql: sent }: Failure) => {
    if (code === "1205") return /\b(nowait|wait\s+0)\b/i.test(`${sql} ${sent}`);
    // PostgreSQL has one code for both, and translates its messages.
    return routine ? routine !== "ProcessInterrupts" : /could not obtain lock/.test(originalMessage ?? message);
  };
  if (code === "3572" || ((code === "1205" || code === "55P03") && chain.some(isRefused))) {
    for (const one of chain) refusedLocks.add(one);
  }
}

/** The participants of the work, if it has failed because one of them is down. */
export function awaited(error: unknown): string[] {
  return causes(error).flatMap((one) => (one instanceof Unavailable ? one.participants : []));
}

/** Whether a retry could apply work twice, whatever `retryOn` says. */
export function isFinal(error: unknown): boolean {
  return (
    error instanceof AlreadyDone || causes(error).some((one) => one instanceof Unknown || "triumvirOutcome" in one)
  );
}

/** Whether the same work may succeed later. The innermost error from a database decides. */
export function isTransient(error: unknown): boolean {
  if (error instanceof Conflict || awaited(error).length) return true;
  const chain = causes(error);
  const told = chain.findLast(codeOf);
  if (!told) return chain.some((one) => ofBlocks.has(one) && isLostConnection(one));
  const code = codeOf(told) ?? "";
  // pg gets 08P01 for a wrong number of parameters.
  if (refusedLocks.has(told) || (code === "08P01" && told.severity !== "FATAL")) return false;
  return CONTENTION.test(code) || (SERVER_GONE.test(code) && ofBlocks.has(told));
}

/** Whether the work has waited in vain for a lock or a connection that others hold. */
export function isCongestion(error: unknown): boolean {
  return CONGESTION.test(serverCode(error) ?? "") && isTransient(error);
}

function isLostConnection({ code, message }: Failure): boolean {
  return SOCKET_GONE.test(String(code)) || DRIVER_GONE.test(message);
}
