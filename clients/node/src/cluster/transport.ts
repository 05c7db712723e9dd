// Sends requests to replicas.

import { existsSync, readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import { join } from "node:path";
import tls from "node:tls";
import { outside } from "../context";
import { shown } from "../errors";
import { ignore, onAbort } from "../waiting";

// How long a replica may take to accept a connection, and to answer: it gives up after 10 seconds itself.
const CONNECT_TIMEOUT = 3000;
const ANSWER_TIMEOUT = 15_000;

export interface Request {
  method: string;
  path: string;
  body: string;
  headers?: Record<string, string>;
  signal?: AbortSignal;
}

/** A replica has sent no answer. It may have received the request, if that `wasSent`. */
export interface Silence {
  reason: string;
  wasSent: boolean;
}

export type Reply = { status: number; text: string } | Silence;

/** Reads the certificates for each connection: they are replaced while programs run. */
class SecureAgent extends https.Agent {
  constructor(private readonly directory: string) {
    super({ keepAlive: true, maxCachedSessions: 0 });
  }

  override createConnection(options: https.RequestOptions) {
    return tls.connect({
      ...(options as tls.ConnectionOptions),
      path: undefined,
      secureContext: certificates(this.directory),
    });
  }
}

export class Transport {
  private agent?: http.Agent;
  /** By replica, the connections that are established. */
  private readonly sockets = new Map<string, Set<Socket>>();

  constructor(private readonly credentials?: string) {
    const directory = directoryOf(credentials);
    if (directory) certificates(directory);
  }

  isConnected(replica: string): boolean {
    return Boolean(this.sockets.get(replica)?.size);
  }

  /** Its socket does not keep the process alive, because nobody may be waiting for the reply. */
  send(replica: string, request: Request): Promise<Reply> {
    const reply = outside(() => new Promise<Reply>((resolve) => this.start(replica, request, resolve)));
    return reply.catch((error) => ({ reason: error.message, wasSent: false }));
  }

  close(): void {
    this.agent?.destroy();
    this.sockets.clear();
  }

  private start(
    replica: string,
    { method, path, body, headers, signal }: Request,
    resolve: (reply: Reply) => void,
  ): void {
    // The environment is read at the first use.
    const directory = this.agent ? undefined : directoryOf(this.credentials);
    const agent = (this.agent ??= directory ? new SecureAgent(directory) : new http.Agent({ keepAlive: true }));
    const isSecure = agent instanceof SecureAgent;
    const colon = replica.lastIndexOf(":");
    const request = (isSecure ? https : http).request({
      agent,
      host: replica.slice(0, colon).replace(/[[\]]/g, ""),
      port: Number(replica.slice(colon + 1)),
      method,
      path,
      headers: { ...headers, "content-type": "application/json", "content-length": Buffer.byteLength(body) },
    });
    let [wasSent, forget] = [false, ignore];
    const end = (reply: Reply) => {
      timers.forEach(clearTimeout);
      forget();
      resolve(reply);
    };
    const fail = (reason: string) => {
      end({ reason, wasSent });
      request.destroy();
    };
    const timers = [setTimeout(fail, ANSWER_TIMEOUT, "no answer in time").unref()];
    request.on("error", (error: NodeJS.ErrnoException) => fail(error.message || String(error.code)));
    request.on("socket", (socket) => {
      socket.unref();
      if (request.reusedSocket) return void (wasSent = true);
      const timer = setTimeout(fail, CONNECT_TIMEOUT, "no connection in time").unref();
      timers.push(timer);
      socket.setNoDelay().once(isSecure ? "secureConnect" : "connect", () => {
        clearTimeout(timer);
        wasSent = true;
        this.count(replica, socket);
      });
    });
    request.on("response", (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (more) => (text += more));
      response.on("end", () => end({ status: response.statusCode ?? 0, text }));
      response.on("error", () => fail("the connection is closed"));
    });
    request.end(body);
    forget = onAbort(signal, () => fail("the request is cancelled"));
  }

  private count(replica: string, socket: Socket): void {
    const all = this.sockets.get(replica) ?? new Set();
    this.sockets.set(replica, all.add(socket));
    socket.once("close", () => all.delete(socket));
  }
}

function directoryOf(given?: string): string | undefined {
  const { TRIUMVIR_CREDENTIALS: ours, CREDENTIALS: older } = process.env;
  // The application may have a variable of that name, with a secret.
  return given || ours || (older && existsSync(join(older, "ca.crt")) ? older : undefined);
}

function certificates(directory: string): tls.SecureContext {
  try {
    const [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map((name) => readFileSync(join(directory, name)));
    return tls.createSecureContext({ ca, cert, key });
  } catch (error) {
    throw new TypeError(`credentials: ${shown(error)}`);
  }
}
