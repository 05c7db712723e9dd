// In MariaDB, KILL QUERY ends the wait for the standby server, and the commit succeeds. Only a counter shows that.

import type { Branch } from "./branch";

// A server without semi-synchronous replication is asked again after so many milliseconds.
const OFF_FOR = 1000;
// MySQL, where nobody can cancel the wait, skips the comment. Drivers return no second column of SHOW STATUS.
const STATUS =
  "SELECT CONCAT_WS(',', @@server_id /*M! , @@hostname, (SELECT GROUP_CONCAT(variable_value ORDER BY variable_name) " +
  "FROM information_schema.global_status " +
  "WHERE variable_name IN ('RPL_SEMI_SYNC_MASTER_NO_TX', 'RPL_SEMI_SYNC_MASTER_STATUS')) */)";

/** By pool: the last answer of its server, and until when that counts as one without a standby. */
const seen = new WeakMap<object, { status: string; offUntil: number }>();

/** Returns whether the server has counted no commit without an acknowledgement since some time before `commit`. */
export async function isAcknowledged(branch: Branch, commit: () => Promise<void>): Promise<boolean> {
  const before = seen.get(branch.source.origin) ?? (await look(branch));
  await commit();
  if (performance.now() < before.offUntil) return true;
  const after = await look(branch).catch(() => undefined);
  return after !== undefined && (after.offUntil > 0 || after.status === before.status);
}

/** Notes the counter as it is now. */
export async function look(branch: Branch): Promise<{ status: string; offUntil: number }> {
  const status = (await branch.ask(STATUS)) ?? "";
  const answer = { status, offUntil: status.endsWith(",ON") ? 0 : performance.now() + OFF_FOR };
  seen.set(branch.source.origin, answer);
  return answer;
}
