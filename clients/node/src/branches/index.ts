// Makes the branch that fits a participant's server.

import type { Database } from "../cluster/cluster.js";
import { outside } from "../common/context.js";
import type { Branch, Entry } from "./branch.js";
import type { Driver, Gate, Session } from "./driver.js";
import { checkKind } from "./identity.js";
import { Mysql } from "./mysql.js";
import { namesakeOf } from "./namesakes.js";
import { Postgres } from "./postgres.js";
import type { Source } from "./source.js";

/** With `described`, the cluster is not asked about the database. */
export async function branchFor(entry: Entry, source: Source, described?: Database): Promise<Branch> {
  const { state, participant } = entry;
  const { cluster } = state;
  const { driver } = source;
  const database = source.enclose || state.step?.database
    ? await withoutParticipant(entry, source)
    : (described ?? cluster.known(participant) ?? (await cluster.check(participant, state.signal)));
  checkKind(participant, database, driver.kind);
  const usual = database.kind === "postgres" ? Postgres : Mysql;
  return new (source.enclose?.(usual) ?? usual)(entry, source, database);
}

/** The database of a local step, or one inside a test's transaction, need not be a participant. */
async function withoutParticipant({ state, participant }: Entry, source: Source): Promise<Database> {
  const kind = (source.kind ??= source.driver.kind ?? (await askKind(source.driver)));
  const namesake = !source.enclose && state.step?.checksDatabase ? await namesakeOf(state.cluster, participant) : undefined;
  if (namesake) checkKind(participant, namesake, kind);
  return namesake ?? { kind };
}

async function askKind(driver: Driver): Promise<string> {
  let version: unknown;
  const ask = async (session: Session) => {
    version = await session.query(["SELECT version()"]);
  };
  await outside(() => driver.withSession(ask, {} as Gate));
  return String(version).startsWith("PostgreSQL") ? "postgres" : "mariadb";
}
