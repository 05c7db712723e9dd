// Finds a connection that leads to another database than its participant's. Work there would stay prepared for ever.

import type { Database } from "../cluster/cluster.js";
import type { Identity } from "../cluster/protocol.js";
import { causes, serverCode } from "../common/errors.js";
import type { Branch } from "./branch.js";

const HIDDEN = ", and that its user may insert into triumvir_branch: the server hides the table otherwise";
const DENIED = "this user may not check that its connection leads to the participant's database. Grant the right";

/** By connection: the participants and identities with which it has passed. */
const checked = new WeakMap<object, Set<string>>();

const isLocal = ({ entry }: Branch) => Boolean(entry.state.step?.database);

/** The check of a local step is weaker, so it does not count for a transaction. */
const keyOf = (branch: Branch) => `${isLocal(branch)} ${branch.entry.participant} ${branch.database.identity?.value}`;

function passes(branch: Branch, found: string): boolean {
  const { database } = branch;
  if (found === database.identity?.value) return true;
  return isLocal(branch) && (!database.identity?.local || found === database.identity.local);
}

/** The identity to check on the branch's connection, unless that is done or the cluster names none. */
export function dueIdentity(branch: Branch): Identity | undefined {
  const { connection } = branch.session;
  return connection && checked.get(connection)?.has(keyOf(branch)) ? undefined : branch.database.identity;
}

/** Runs the query, and compares its result. */
export async function checkIdentity(branch: Branch, { query }: Identity): Promise<void> {
  await compareIdentity(branch, (await branch.ask(query)) ?? "");
}

/** `kind` is that of the connection, if it is known. */
export function checkKind(participant: string, database: Database, kind?: string): void {
  if (!kind || kind === database.kind) return;
  throw new TypeError(`${participant} is of the kind ${database.kind}, but the connection is for ${kind}`);
}

/** Compares a branch that has begun without the cluster with what that says about its database. */
export async function checkLateIdentity(branch: Branch, database: Database): Promise<void> {
  checkKind(branch.entry.participant, database, branch.database.kind);
  database.isMariadb ??= branch.database.isMariadb;
  branch.database = database;
  const identity = dueIdentity(branch);
  if (identity) await checkIdentity(branch, identity).catch((error) => failIdentity(branch, error));
}

/** Throws the error of PostgreSQL's query, with advice if a right is missing. */
export function failIdentity(branch: Branch, error: unknown): never {
  if (serverCode(error) !== "42501") throw error;
  throw branch.error(`${DENIED}: ${causes(error).at(-1)?.message}`, error);
}

export async function compareIdentity(branch: Branch, found: string): Promise<void> {
  const { entry, database } = branch;
  const { participant, state } = entry;
  if (!passes(branch, found)) {
    // The database may have moved.
    Object.assign(database, await state.cluster.check(participant, state.signal));
    if (database.identity && !passes(branch, found)) {
      throw branch.error(
        `the connection for ${participant} leads to another database than the cluster's ${participant}: ` +
          `it reaches ${found || "one without an identity"}, and the cluster ${database.identity.value}. Check its URL` +
          (found.includes("no table triumvir_branch") && !isLocal(branch) ? HIDDEN : ""),
      );
    }
  }
  const { connection } = branch.session;
  if (connection) checked.getOrInsertComputed(connection, () => new Set()).add(keyOf(branch));
}
