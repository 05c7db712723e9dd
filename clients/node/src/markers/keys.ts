// The keys of one-phase commits, and the ids `DATABASE/KEY`.

import { newId } from "../cluster/clock.js";

const ID = /^([a-z0-9-]{1,40})\/([0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12})$/;

/** The cluster refuses a UUID of version 8, so nobody can hear from it that such a transaction is aborted. */
export function newKey(): string {
  return newId(Date.now(), 8);
}

/** Returns nothing for other ids. */
export function parseOnePhaseId(id: unknown): { name: string; key: string } | undefined {
  const [, name, key] = (typeof id === "string" && ID.exec(id.trim().toLowerCase())) || [];
  return key ? { name, key } : undefined;
}
