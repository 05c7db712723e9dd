// Finds a connection that leads to another database than its participant's. Work there would stay prepared for ever.

import { serverCode, shown } from "../errors";
import type { Branch } from "./branch";

/** A query with one text as its result, and the result in the participant's database. */
export interface Identity {
  query: string;
  value: string;
}

const HIDDEN = ", and that its user may insert into triumvir_branch: the server hides the table otherwise";
const UNCHECKED = "this user may not check that its connections lead to the participant's database. Grant the right";

// The errors for a missing privilege.
const DENIED = ["42501", "1044", "1142", "1143", "1227", "1370"];

/** By connection or registered object: for each participant's identity, whether its user may run the query. */
const checked = new WeakMap<object, Map<string, boolean>>();

const keyOf = ({ visit, database }: Branch) => `${visit.participant} ${database.identity?.value}`;

function remember(owner: object | undefined, branch: Branch, isAllowed: boolean): void {
  if (owner) checked.set(owner, (checked.get(owner) ?? new Map()).set(keyOf(branch), isAllowed));
}

/** The identity to check on the branch's connection, unless that is done or impossible. */
export function dueIdentity(branch: Branch): Identity | undefined {
  const { session, source, database } = branch;
  const isDone = session.connection && checked.get(session.connection)?.has(keyOf(branch));
  return isDone || checked.get(source.origin)?.get(keyOf(branch)) === false ? undefined : database.identity;
}

/** Whether the query has succeeded before, on some connection of the same pool. */
export function isAllowed(branch: Branch): boolean {
  return checked.get(branch.source.origin)?.get(keyOf(branch)) === true;
}

/** Runs the query, and compares its result. */
export async function checkIdentity(branch: Branch, { query }: Identity): Promise<void> {
  let found;
  try {
    found = await branch.ask(query);
  } catch (error) {
    if (!DENIED.includes(serverCode(error) ?? "")) throw error;
    // To refuse would break programs whose users never needed this right. The adapter votes NO for work that it lacks.
    branch.visit.state.cluster.warn(`${branch.visit.participant}: ${UNCHECKED}: ${shown(error)}`);
    return remember(branch.source.origin, branch, false);
  }
  await compareIdentity(branch, found ?? "");
}

export async function compareIdentity(branch: Branch, found: string): Promise<void> {
  const { visit, database } = branch;
  const { participant, state } = visit;
  if (found !== database.identity?.value) {
    // The database may have moved.
    Object.assign(database, await state.cluster.check(participant, state.signal));
    if (database.identity && found !== database.identity.value) {
      throw branch.error(
        `the connection for ${participant} leads to another database than the cluster's ${participant}: ` +
          `it reaches ${found || "one without an identity"}, and the cluster ${database.identity.value}. Check its URL` +
          (found.includes("no table triumvir_branch") ? HIDDEN : ""),
      );
    }
  }
  remember(branch.source.origin, branch, true);
  remember(branch.session.connection, branch, true);
}
