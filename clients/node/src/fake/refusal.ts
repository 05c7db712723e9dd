import { type Answer, Refused } from "../common/errors";

export const [UNKNOWN_SAGA, CONFLICT, NOT_NOW] = [{ code: "TV0063" }, { code: "TV0064" }, { code: "TV0065" }];

/** Refuses a request as a cluster does. */
export function refuse(message: string, answer: Answer = {}): never {
  throw new Refused(message, { answer });
}

/** The bytes with which a value counts towards the cluster's limits. */
export function bytesOf(value: unknown): number {
  return value == null ? 0 : Buffer.byteLength(JSON.stringify(value));
}
