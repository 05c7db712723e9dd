// Decides whether work that has failed is done again.

import { AlreadyDone, causes, Conflict, type Failure, Unavailable, Unknown } from "./errors";

// The classes of SQLSTATE for lost connections, deadlocks and conflicts, too many connections or prepared transactions,
// and a server that starts or stops. 55P03 is a lock timeout. pg gets 08P01 for a wrong number of parameters.
const POSTGRES = /^(08|40|53|57P0[123]|55P03)/;
// The same in MariaDB and MySQL, where most errors have only the SQLSTATE HY000.
const MYSQL = [1020, 1040, 1053, 1205, 1213, 1402, 1613, 1614, 1927, 3572, 4031];
const LOST = ["ECONNREFUSED", "ECONNRESET", "ECONNABORTED", "EPIPE", "ETIMEDOUT", "PROTOCOL_CONNECTION_LOST"];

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
  for (const { code, errno, severity, sqlState } of chain.toReversed()) {
    if (errno && sqlState !== undefined) return MYSQL.includes(errno);
    if (severity && typeof code === "string") return POSTGRES.test(code) && !(code === "08P01" && severity !== "FATAL");
  }
  return chain.some(isLostConnection);
}

function isLostConnection({ code, message }: Failure): boolean {
  return LOST.includes(code as string) || /Connection terminated (unexpectedly|due to)/.test(message);
}
