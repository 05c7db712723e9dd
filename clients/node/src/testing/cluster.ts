import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { HTTP_ABOVE } from "../cluster/replicas.js";
import { ignore } from "../common/waiting.js";

// Where to look for free ports: below those of outgoing connections. A cluster takes three, and three more for HTTP.
const PORTS = [23000, 23898] as const;
const STARTS_MAX = 5;
const DRAIN_TIMEOUT = 30_000;
// Stops the cluster as soon as nobody holds the other end of its standard input, even if the tests are killed.
const GUARD = 'exec 3<&0 2>"$0"; "$@" 3<&- </dev/null & { read _; kill $!; } <&3 >/dev/null & wait %1';

const portsFrom = (first: number) => [first, first + 1, first + 2];
const addressesFrom = (first: number) => portsFrom(first).map((port) => `127.0.0.1:${port}`);

/**
 * A cluster with three replicas on this machine. It needs the binary `triumvir` in `PATH`. It has no TLS and takes no
 * token, so `TRIUMVIR_TOKEN_FILE` is unset in this process while it runs.
 */
export class LocalCluster {
  private constructor(
    /** The HTTP addresses of the replicas. */
    readonly replicas: string[],
    /** Rolls back what is still prepared, stops the cluster, and removes its data. */
    readonly stop: () => Promise<void>,
  ) {}

  /**
   * Runs `triumvir dev` with these participants: `{ orders: "postgres://localhost/orders", stock: "kv" }`. `outboxes` has,
   * by database, the destinations to which its outbox is relayed: `{ orders: ["events", "saga.order"] }`.
   */
  static async start(
    participants: Record<string, string>,
    options: { outboxes?: Record<string, readonly string[]> } = {},
  ): Promise<LocalCluster> {
    const all = Object.entries(participants);
    const databases = all.filter(([, what]) => /^(postgres|mysql|mariadb)/.test(what)).map(([name]) => name);
    for (let starts = 1; ; starts++) {
      const port = await freePort();
      try {
        const end = await run([`--port=${port}`, ...flagsFor(participants, options)]);
        let stopped: Promise<void> | undefined;
        return new LocalCluster(addressesFrom(port + HTTP_ABOVE), () => (stopped ??= drain(databases, port).then(end)));
      } catch (error) {
        // Another process may have taken a port meanwhile. It may also have given it up again, so one retry is certain.
        if (starts === STARTS_MAX || (starts > 1 && (await hasRoom(port)))) throw error;
      }
    }
  }
}

export function flagsFor(...[participants, options]: Parameters<typeof LocalCluster.start>): string[] {
  return [
    ...Object.entries(participants).map(([name, what]) => `--participant=${name}=${what}`),
    ...Object.entries(options?.outboxes ?? {}).map(([name, destinations]) => `--outbox=${name}=${destinations}`),
  ];
}

const hidden = { clusters: 0, value: "" };

/** Unsets the variable until all that have called this have called its result, too. */
export function hideToken(): () => void {
  hidden.clusters++;
  hidden.value = process.env.TRIUMVIR_TOKEN_FILE || hidden.value;
  delete process.env.TRIUMVIR_TOKEN_FILE;
  return () => {
    if (--hidden.clusters || !hidden.value) return;
    [process.env.TRIUMVIR_TOKEN_FILE, hidden.value] = [hidden.value, ""];
  };
}

/** Resolves when the cluster is ready, with a function that stops it. */
async function run(args: string[]): Promise<() => Promise<void>> {
  const directory = await mkdtemp(join(tmpdir(), "triumvir-"));
  const log = join(directory, "dev.log");
  const showToken = hideToken();
  const dev = spawn("sh", ["-c", GUARD, log, "triumvir", "dev", "--data", join(directory, "data"), ...args], {
    // It remembers there which directory has last used a database. This one does not stay.
    env: { ...process.env, XDG_STATE_HOME: directory },
    stdio: ["pipe", "pipe", "ignore"],
    detached: true,
  });
  const exit = once(dev, "exit").then(ignore);
  const end = async () => {
    dev.stdin.destroy();
    await exit.finally(showToken);
    await rm(directory, { recursive: true, force: true, maxRetries: 3 });
  };
  // It prints its guide when the cluster is ready.
  if (await Promise.race([once(dev.stdout.resume(), "data"), exit])) return end;
  const reason = await readFile(log, "utf8");
  await end();
  throw new Error(`\`triumvir dev\` does not start: ${reason}`);
}

/** What stays prepared would keep its locks, and the databases could not be dropped. */
async function drain(databases: string[], port: number): Promise<void> {
  const options = { env: { ...process.env, TRIUMVIR_TLS: undefined }, timeout: DRAIN_TIMEOUT };
  const args = ["participant", "drain", `--replicas=${addressesFrom(port)}`];
  await Promise.allSettled(databases.map((name) => promisify(execFile)("triumvir", [...args, name], options)));
}

async function freePort(): Promise<number> {
  for (let tries = 0; tries < 100; tries++) {
    const port = randomInt(...PORTS);
    if (await hasRoom(port)) return port;
  }
  throw new Error(`no free ports from ${PORTS.join(" to ")}`);
}

async function hasRoom(port: number): Promise<boolean> {
  return (await Promise.all([port, port + HTTP_ABOVE].flatMap(portsFrom).map(isFree))).every(Boolean);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
