// MariaDB and MySQL go on after a statement has failed, so the gate sees the errors of streams, too.

import type { BranchGate } from "../branches/gate.js";

/** Returns the rows of the stream that `open` returns, and tells the gate how its statement ends. */
export async function* followed<Row>(gate: BranchGate, open: () => AsyncIterator<Row>, connection?: object): AsyncGenerator<Row> {
  const fail = gate.follow(connection);
  const rows = open();
  let hasFailed = false;
  gate.openStreams++;
  try {
    for (let row = await rows.next(); !row.done; row = await rows.next()) yield row.value;
  } catch (error) {
    hasFailed = true;
    throw fail(error);
  } finally {
    // If the reader leaves early, the server still sends all rows, and an error may follow them.
    if (!hasFailed) await drain(rows).catch(fail);
    gate.openStreams--;
  }
}

async function drain(rows: AsyncIterator<unknown>): Promise<void> {
  while (!(await rows.next()).done);
}
