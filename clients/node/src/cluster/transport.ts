// Sends requests to replicas, and keeps the connections. It does without node:http, which is much slower.

import { readFileSync } from "node:fs";
import net from "node:net";
import { join } from "node:path";
import tls from "node:tls";
import { outside } from "../context";
import { shown } from "../errors";
import { ignore, onAbort } from "../waiting";
import { ResponseReader } from "./response";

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
  /** By replica. */
  private readonly connections = new Map<string, Connection[]>();

  constructor(private readonly credentials?: string) {
    certificates(credentials);
  }

  isConnected(replica: string): boolean {
    return this.connections.get(replica)?.some((one) => one.isEstablished && one.isOpen) ?? false;
  }

  send(replica: string, request: Request): Promise<Reply> {
    return outside(() => {
      try {
        return this.take(replica).send(request);
      } catch (error) {
        return Promise.resolve({ reason: (error as Error).message, wasSent: false });
      }
    });
  }

  close(): void {
    this.connections.forEach((all) => all.forEach((one) => one.fail("the client is closed")));
    this.connections.clear();
  }

  private take(replica: string): Connection {
    const all = this.connections.get(replica) ?? [];
    const idle = all.find((one) => one.isIdle);
    if (idle) return idle;
    const added = new Connection(replica, certificates(this.credentials));
    this.connections.set(replica, [...all.filter((one) => one.isOpen), added]);
    return added;
  }
}

/** A connection to a replica, with at most one request at a time. */
class Connection {
  isEstablished = false;
  private readonly socket: net.Socket;
  private waiting?: { reader: ResponseReader; end(reply: Reply): void };

  constructor(
    private readonly replica: string,
    secureContext?: tls.SecureContext,
  ) {
    const colon = replica.lastIndexOf(":");
    const [host, port] = [replica.slice(0, colon).replace(/[[\]]/g, ""), Number(replica.slice(colon + 1))];
    const servername = net.isIP(host) ? undefined : host;
    const timer = setTimeout(() => this.fail("no connection in time"), CONNECT_TIMEOUT).unref();
    this.socket = secureContext ? tls.connect({ host, port, servername, secureContext }) : net.connect({ host, port });
    this.socket
      .setNoDelay()
      .setKeepAlive(true, 1000)
      .once(secureContext ? "secureConnect" : "connect", () => {
        clearTimeout(timer);
        this.isEstablished = true;
      })
      .on("data", (bytes) => this.read(bytes))
      .on("end", () => this.read())
      .on("error", (error: NodeJS.ErrnoException) => this.fail(error.message || String(error.code)))
      .on("close", () => this.fail("the connection is closed"));
    // The timer of a request keeps the process alive.
    this.socket.unref();
  }

  get isOpen(): boolean {
    return !this.socket.destroyed;
  }

  get isIdle(): boolean {
    return !this.waiting && this.isOpen;
  }

  send({ method, path, body, headers = {}, signal }: Request): Promise<Reply> {
    let head = `${method} ${path} HTTP/1.1\r\nhost: ${this.replica}\r\ncontent-type: application/json\r\n`;
    for (const name in headers) head += `${name}: ${headers[name]}\r\n`;
    this.socket.write(`${head}content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`);
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.fail("no answer in time"), ANSWER_TIMEOUT);
      let forget = ignore;
      const end = (reply: Reply) => {
        this.waiting = undefined;
        clearTimeout(timer);
        forget();
        resolve(reply);
      };
      this.waiting = { reader: new ResponseReader(), end };
      forget = onAbort(signal, () => this.fail("the request is cancelled"));
    });
  }

  fail(reason: string): void {
    this.socket.destroy();
    this.waiting?.end({ reason, wasSent: this.isEstablished });
  }

  private read(bytes?: Buffer): void {
    const { waiting } = this;
    try {
      const response = waiting?.reader.read(bytes);
      if (response) waiting?.end(response);
      if (!waiting || !bytes || response?.isKept === false) this.fail("the connection is closed");
    } catch (error) {
      this.fail((error as Error).message);
    }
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
