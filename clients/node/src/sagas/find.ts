// The search for the sagas of one kind.

import type { Cluster } from "../cluster/cluster.js";
import { checkOptions } from "../common/checks.js";
import { shown } from "../common/errors.js";
import { isText } from "../common/values.js";
import type { Abortable } from "../common/waiting.js";
import type { SagaDescription } from "./description.js";

/** The options of a search for sagas. */
export interface FindOptions extends Abortable {
  /** The beginning of their keys. */
  prefix?: string;
  /** How many to return. Default: 100. At most 1,000. */
  limit?: number;
  /** The last saga of the previous page. */
  after?: Pick<SagaDescription, "name" | "started_millis">;
}

export async function find(cluster: Cluster, kind: string, options: FindOptions): Promise<SagaDescription[]> {
  checkOptions(options, "signal", "prefix", "limit", "after");
  const { prefix = "", limit, after, signal } = options;
  if (!isText(prefix)) throw new TypeError(`\`prefix\` is text: ${shown(prefix)}`);
  const query = new URLSearchParams({ kind, prefix, newest: "true", ended: "true" });
  if (limit !== undefined) query.set("limit", String(limit));
  if (after) {
    if (after.started_millis === undefined) throw new TypeError("`after` is a description that `find` has returned");
    query.set("after", after.name);
    query.set("after_millis", String(after.started_millis ?? 0));
  }
  const path = `/v1/sagas?${query}`;
  const { sagas } = await cluster.ask({ call: "find", method: "GET", path, body: "", signal });
  return sagas as SagaDescription[];
}
