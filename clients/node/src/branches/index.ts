// Makes the branch that fits a participant's server.

import type { Database } from "../cluster/cluster";
import { outside } from "../common/context";
import type { Branch, Entry } from "./branch";
import type { Driver, Gate, Session } from "./driver";
import { checkKind } from "./identity";
import { Mysql } from "./mysql";
import { namesakeOf } from "./namesakes";
import { Postgres } from "./postgres";
import type { Source } from "./source";

/** With `described`, the cluster is not asked about the database. */
export async function branchFor(entry: Entry, source: Source, described?: Database): Promise<Branch> {
  const { state, participant } = entry;
  const { cluster } = state;
  const { driver } = source;
  const isReal = !cluster.standIn && !source.enclose;
  const database = !isReal || state.step?.database
    ? await withoutParticipant(entry, source, isReal)
    : (described ?? cluster.known(participant) ?? (await cluster.check(participant, state.signal)));
  checkKind(participant, database, driver.kind);
  const usual = database.kind === "postgres" ? Postgres : Mysql;
  return new (source.enclose?.(usual) ?? usual)(entry, source, database);
}

/** The fake does not know the participants, and the database of a local step need not be one. */
async function withoutParticipant({ state, participant }: Entry, source: Source, isReal: boolean): Promise<Database> {
  const kind = (source.kind ??= source.driver.kind ?? (await askKind(source.driver)));
  const namesake = isReal && state.step?.checksDatabase ? await namesakeOf(state.cluster, participant) : undefined;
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
