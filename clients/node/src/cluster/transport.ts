// Sends requests to replicas, and keeps the connections.

import { readFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { join } from "node:path";
import tls from "node:tls";
import { outside } from "../context";
import { shown } from "../errors";
import { onAbort } from "../waiting";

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

export class Transport {
  private readonly links = new Map<string, Link>();

  constructor(private readonly credentials?: string) {
    certificates(credentials);
  }

  isConnected(replica: string): boolean {
    return Boolean(this.links.get(replica)?.open);
  }

  send(replica: string, request: Request): Promise<Reply> {
    let link = this.links.get(replica);
    if (!link) this.links.set(replica, (link = new Link(replica, this.credentials)));
    return outside(() => link.send(request));
  }

  close(): void {
    this.links.forEach((link) => link.agent.destroy());
    this.links.clear();
  }
}

/** The connections to one replica. */
class Link {
  readonly agent = new http.Agent({ keepAlive: true });
  open = 0;
  private readonly established = new WeakSet<net.Socket>();
  private readonly host: string;
  private readonly port: number;

  constructor(
    private readonly replica: string,
    private readonly credentials?: string,
  ) {
    const colon = replica.lastIndexOf(":");
    this.host = replica.slice(0, colon).replace(/[[\]]/g, "");
    this.port = Number(replica.slice(colon + 1));
    const createConnection = (_options: unknown, fail: (error: unknown) => void) => {
      try {
        return this.connect();
      } catch (error) {
        return fail(error);
      }
    };
    Object.assign(this.agent, { createConnection });
  }

  send({ method, path, body, headers, signal }: Request): Promise<Reply> {
    return new Promise((resolve) => {
      const { agent, host, port } = this;
      headers = { ...headers, host: this.replica, "content-type": "application/json" };
      const request = http.request({ agent, host, port, method, path, headers });
      const timer = setTimeout(() => request.destroy(new Error("no answer in time")), ANSWER_TIMEOUT);
      const forget = onAbort(signal, () => request.destroy());
      const end = (reply: Reply) => {
        clearTimeout(timer);
        forget();
        resolve(reply);
      };
      const fail = (error: NodeJS.ErrnoException) => {
        const wasSent = request.socket !== null && this.established.has(request.socket);
        end({ reason: error.message || String(error.code), wasSent });
      };
      request.on("error", fail).on("response", (response) => {
        const chunks: Buffer[] = [];
        response.on("error", fail).on("data", (chunk) => chunks.push(chunk));
        response.on("end", () => end({ status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString() }));
      });
      request.end(body);
    });
  }

  private connect(): net.Socket {
    const { host, port } = this;
    const secureContext = certificates(this.credentials);
    const servername = net.isIP(host) ? undefined : host;
    const socket = secureContext ? tls.connect({ host, port, servername, secureContext }) : net.connect({ host, port });
    const timer = setTimeout(() => socket.destroy(new Error("no connection in time")), CONNECT_TIMEOUT).unref();
    return socket.setNoDelay().once(secureContext ? "secureConnect" : "connect", () => {
      clearTimeout(timer);
      this.established.add(socket);
      this.open++;
      socket.once("close", () => this.open--);
    });
  }
}

/** Read for each connection: certificates are replaced while programs run. */
function certificates(given?: string): tls.SecureContext | undefined {
  const directory = given || process.env.TRIUMVIR_CREDENTIALS || process.env.CREDENTIALS;
  if (!directory) return undefined;
  try {
    const [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map((name) => readFileSync(join(directory, name)));
    return tls.createSecureContext({ ca, cert, key });
  } catch (error) {
    throw new TypeError(`credentials: ${shown(error)}`);
  }
}
