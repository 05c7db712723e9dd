// A commit succeeds if KILL QUERY in MariaDB, or a shutdown of MySQL, ends its wait for the standby server. Only the
// server's status shows that.
// Old versions of MariaDB count such a wait as acknowledged, so there each cancelled statement counts as a missed one.

import type { Branch } from "./branch.js";

// A server without semi-synchronous replication is asked again after so many milliseconds.
const OFF_FOR = 1000;
// Drivers return no second column of SHOW STATUS.
const STATUS =
  "SELECT CONCAT_WS(',', @@server_id, " +
  "/*M! IF(@@version REGEXP '^(10[.]([5-9]|10|11[.][0-7]-)|11[.][0-3][.])', " +
  "(SELECT SUM(variable_value) FROM information_schema.global_status " +
  "WHERE variable_name IN ('Com_kill', 'Max_statement_time_exceeded')), NULL), */ " +
  "GROUP_CONCAT(variable_value ORDER BY variable_name)) " +
  "FROM /*M! information_schema. */ /*!50700 performance_schema. */ session_status " +
  "WHERE variable_name REGEXP '^Rpl_semi_sync_(master|source)_(no_tx|status|yes_tx)'";

interface Status {
  /** The server, and its commits without an acknowledgement. */
  missed: string;
  acknowledged: number;
  /** Until when the server counts as one without a standby. It is 0 if commits wait. */
  offUntil: number;
}

/** By pool: the last answer of its server. */
const seen = new WeakMap<object, Status>();

/** Returns whether the server has counted no commit without an acknowledgement since some time before `commit`. */
export async function isAcknowledged(branch: Branch, commit: () => Promise<void>): Promise<boolean> {
  const before = seen.get(branch.source.origin) ?? (await look(branch));
  await commit();
  if (performance.now() < before.offUntil) return true;
  const after = await look(branch).catch(() => undefined);
  if (!after || before.offUntil) return Boolean(after?.offUntil);
  // FLUSH STATUS sets both counters to zero.
  return after.missed === before.missed && after.acknowledged >= Math.max(before.acknowledged, 1);
}

/** Notes the counters as they are now. */
export async function look(branch: Branch): Promise<Status> {
  const [missed, count] = ((await branch.ask(STATUS)) ?? "").split(",ON,");
  const answer = { missed, acknowledged: Number(count ?? 0), offUntil: count ? 0 : performance.now() + OFF_FOR };
  seen.set(branch.source.origin, answer);
  return answer;
}
