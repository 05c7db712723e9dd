// The database of a local step need not be a participant. The cluster can demand that it is the one of its name.

import type { Cluster, Database } from "../cluster/cluster.js";
import { DENIED } from "../cluster/protocol.js";
import { outside } from "../common/context.js";
import { Refused } from "../common/errors.js";

/** For so many milliseconds, an answer is used: the usual one, and that about a participant without an identity. */
const [KNOWN_FOR, UNSURE_FOR] = [30_000, 1000];

class Namesake {
  private database?: Database;
  private hasAnswer = false;
  private due = 0;
  private asking?: Promise<void>;

  constructor(
    private readonly cluster: Cluster,
    private readonly name: string,
  ) {}

  async described(): Promise<Database | undefined> {
    // A check that has asked the cluster again may have taken the identity away.
    if (this.database && !this.database.identity) [this.database, this.due] = [undefined, 0];
    if (performance.now() >= this.due) await (this.asking ??= this.ask().finally(() => (this.asking = undefined)));
    return this.database;
  }

  private async ask(): Promise<void> {
    let millis = KNOWN_FOR;
    try {
      const database = await outside(() => this.cluster.check(this.name));
      if (database.identity) this.database = database.identity.local ? database : undefined;
      else millis = UNSURE_FOR;
    } catch (error) {
      // The last identity stays in use while the participant is down, or the cluster is silent or denies the question.
      if (error instanceof Refused) {
        if (error.answer?.code !== DENIED) this.database = undefined;
      } else if (this.hasAnswer || Object(error).participants?.length) millis = UNSURE_FOR;
      else throw error;
    }
    [this.hasAnswer, this.due] = [true, performance.now() + millis];
  }
}

const namesakes = new WeakMap<Cluster, Map<string, Namesake>>();

/** Describes the participant `name`, if that is a database whose identity local steps must check. */
export function namesakeOf(cluster: Cluster, name: string): Promise<Database | undefined> {
  const known = namesakes.getOrInsertComputed(cluster, () => new Map());
  return known.getOrInsertComputed(name, () => new Namesake(cluster, name)).described();
}
