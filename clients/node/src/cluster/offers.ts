// What the cluster offers for carrying the vote of each database.

import { ignore } from "../common/waiting.js";

// For so many milliseconds, an offer is used, and the reason why there is none. That time doubles with each refusal.
const [OFFER_FOR, REFUSAL_FOR] = [30_000, 1000];

/** The cluster's statements with which the vote of a database is carried. */
export interface Offer {
  voter: string;
  /** The number of the lock that `vote` looks for. */
  lock: string;
  vote: string[];
  /** The number of the error with which `vote` says that the work is prepared without a proof. */
  unproved: string;
  commit: string[];
}

/** What the cluster says about the vote of a database. */
export interface Offering {
  carried?: Offer;
  not_carried?: string;
}

export class Offers {
  /** By database, with the time at which the cluster is asked again, and for how long a refusal is used. */
  private readonly offerings = new Map<string, Offering & { due: number; refused: number }>();

  /** `ask` asks the cluster about a database, and passes the answer to `hear`. */
  constructor(private readonly ask: (participant: string) => Promise<void>) {}

  hear(participant: string, { carried, not_carried }: Offering): void {
    const before = this.offerings.get(participant)?.refused ?? 0;
    const refused = not_carried ? Math.min(2 * before || REFUSAL_FOR, OFFER_FOR) : 0;
    const due = performance.now() + (refused || OFFER_FOR);
    this.offerings.set(participant, { carried, not_carried, due, refused });
  }

  /** Returns the last answer. If that is old, the cluster is asked again, but no transaction waits for it. */
  get(participant: string): Offering {
    const known = this.offerings.get(participant);
    if (known && performance.now() > known.due) {
      known.due = Infinity;
      const allowNext = () => (known.due = performance.now() + REFUSAL_FOR);
      void this.ask(participant).catch(ignore).then(allowNext);
    }
    return known ?? {};
  }

  /** Drops an offer that has not held, unless a later one has replaced it. */
  spoil(participant: string, offer: Offer, why: string): void {
    if (this.offerings.get(participant)?.carried === offer) this.hear(participant, { not_carried: why });
  }
}
