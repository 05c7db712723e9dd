// Retries that would collide again take turns. A turn is only advice, so the work goes on whatever the cluster answers.

import { randomUUID } from "node:crypto";
import { ignore } from "../common/waiting";
import { ABORT_PATIENCE, type Cluster } from "./cluster";

// A replica holds the request for about so many milliseconds at most.
const HELD_MAX = 20_000;

/** Waits for a turn at these participants, for at most `patience`. Returns the function that ends it. */
export async function takeTurn(cluster: Cluster, participants: string[], patience: number, signal?: AbortSignal) {
  const request = { call: "turn", path: `/v1/turns/${randomUUID()}`, patience: 0 } as const;
  const wait = Math.ceil(Math.max(0, Math.min(patience, HELD_MAX)));
  const body = JSON.stringify({ participants, wait_millis: wait });
  const timeout = wait + ABORT_PATIENCE;
  await cluster.ask({ ...request, method: "PUT", body, isAlone: true, timeout, signal }).catch(ignore);
  return () => void cluster.ask({ ...request, method: "DELETE", body: "", timeout: ABORT_PATIENCE }).catch(ignore);
}
