import { shown } from "../common/errors.js";

// The HTTP addresses of `triumvir dev`.
const DEFAULT = "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503";
/** By default, the HTTP port of a replica is this far above its gRPC port. */
export const HTTP_ABOVE = 100;
// For how many milliseconds the search for the leader avoids a replica that has not answered.
const AVOIDED = 30_000;

/** The addresses of the replicas, and which one to ask next. */
export class Replicas {
  private known?: string[];
  /** The other reading of `TRIUMVIR_REPLICAS`, which may have the gRPC ports for the command line. */
  private other?: string[];
  private isAbove = false;
  private number = 0;
  private hasAnswered = false;
  private readonly silent = new Map<string, number>();

  constructor(private readonly given?: readonly string[] | string) {
    if (given !== undefined) this.known = addresses(String(given));
  }

  /** The environment is read at the first use: modules often make their client before it is complete. */
  get all(): string[] {
    if (this.known) return this.known;
    const { TRIUMVIR_REPLICAS: shared, REPLICAS: unprefixed } = process.env;
    // The application may have its own variable of that name.
    if (!shared && unprefixed?.split(",").every(address)) throw new TypeError("set TRIUMVIR_REPLICAS in place of REPLICAS");
    if (shared) this.other = addresses(shared, HTTP_ABOVE);
    return (this.known = addresses(shared || DEFAULT));
  }

  /** The first address that has `http://`. */
  inClearText(): string | undefined {
    return /http:\/\/[^,\s]*/i.exec(String(this.given ?? process.env.TRIUMVIR_REPLICAS))?.[0];
  }

  /** The replica to ask first. */
  get current(): string {
    const { all, number } = this;
    return (this.silent.size && from(all, number).find((one) => !this.isAvoided(one))) || all[number];
  }

  /** The replica to ask after `last`, apart from those that are `busy`. */
  after(last: string | undefined, busy: readonly string[]): string {
    const at = last ? this.all.indexOf(last) : -1;
    const order = from(this.all, at < 0 ? this.all.indexOf(this.current) : at + 1);
    return order.find((one) => !busy.includes(one)) ?? order[0];
  }

  /** Whether both belong to one cluster. */
  overlap(other: Replicas): boolean {
    return this.given === other.given || this.all.some((one) => other.all.includes(one));
  }

  /** After the answer of a follower, the next request tries another replica: the leader need not forward it. */
  answered(replica: string, isLeader: unknown): void {
    this.hasAnswered = true;
    this.number = Math.max(this.all.indexOf(replica), 0);
    if (isLeader === false) this.moveOn(replica, (one) => !this.isAvoided(one));
  }

  heard(replica: string): void {
    this.silent.delete(replica);
  }

  /** Requests begin at other replicas until this one is heard. Returns whether there is one. */
  avoid(replica: string): boolean {
    this.silent.set(replica, performance.now());
    return !this.isAvoided(this.current);
  }

  /** Whether the addresses may turn out to be the gRPC ports, which is no reason for a warning. */
  get isGuess(): boolean {
    return !this.hasAnswered && this.other !== undefined && !this.isAbove;
  }

  unanswered(replica: string, wasReached: boolean): void {
    this.avoid(replica);
    this.moveOn(replica);
    if (this.hasAnswered || !this.other || !this.all.includes(replica)) return;
    if (wasReached || (this.isAbove && this.number === 0)) {
      [this.known, this.other, this.isAbove] = [this.other, this.known, !this.isAbove];
    }
  }

  /** Chooses the first suitable replica after this one. */
  moveOn(replica: string, suits: (other: string) => boolean = () => true): void {
    const at = this.all.indexOf(replica);
    const next = [...this.all.slice(at + 1), ...this.all.slice(0, at)].find(suits);
    if (at >= 0) this.number = this.all.indexOf(next ?? replica);
  }

  /** What to check if no replica answers. */
  advice(): string {
    if (this.hasAnswered) return "";
    const proxy = Object.keys(process.env).find((name) => /^(https?|all)_proxy$/i.test(name) && process.env[name]);
    const direct = proxy ? `. The client reaches the cluster directly, and does not use ${proxy}` : "";
    const origin = this.other ? " in TRIUMVIR_REPLICAS" : "";
    return `. The addresses${origin} must be the HTTP ports, by default ${HTTP_ABOVE} above the gRPC ports${direct}`;
  }

  private isAvoided(replica: string): boolean {
    return performance.now() - (this.silent.get(replica) ?? -AVOIDED) < AVOIDED;
  }
}

function from(all: string[], first: number): string[] {
  return [...all.slice(first), ...all.slice(0, first)];
}

function address(text: string): [host: string, port: number] | undefined {
  const [, host, port] = /^(?:http:\/\/)?([\w.-]+|\[[\da-f:.]+\]):(\d+)\/*$/i.exec(text.trim()) ?? [];
  return +port > 0 && +port <= 65535 ? [host, +port] : undefined;
}

function addresses(text: string, above = 0): string[] {
  const all = text.split(",").map((one) => {
    const found = address(one);
    if (found) return `${found[0]}:${Math.min(found[1] + above, 65535)}`;
    throw new TypeError(`replicas: ${shown(one)}: an address is HOST:PORT, such as 127.0.0.1:7501`);
  });
  return [...new Set(all)];
}
