// Sends requests to replicas.

import http from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import type { SecureContext } from "node:tls";
import { outside } from "../common/context.js";
import { ignore, onAbort } from "../common/waiting.js";
import { type Access, type CredentialPaths, Credentials } from "./credentials.js";
import type { Replicas } from "./replicas.js";

// How long a replica may take to accept a connection, and to answer: it gives up after 10 seconds itself.
const CONNECT_TIMEOUT = 3000;
const ANSWER_TIMEOUT = 15_000;
// With these statuses, a server refuses the caller.
const DENIALS = [401, 403];

export interface Request {
  method: string;
  path: string;
  body: string;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** For how many milliseconds the answer is awaited. */
  timeout?: number;
}

/** A replica has sent no answer. It may have received the request, if that `wasSent`. */
export interface Silence {
  reason: string;
  wasSent: boolean;
}

export type Reply = { status: number; text: string } | Silence;

/** Its fields are private also at run time: the sockets lead to the headers of their requests. */
export class Transport {
  readonly #open: () => Credentials;
  #credentials?: Credentials;
  /** All connections of the agent were made with this context. */
  #pool?: { agent: http.Agent; context?: SecureContext };
  /** By replica, the connections that are established. */
  readonly #sockets = new Map<string, Set<Socket>>();

  constructor(settings: CredentialPaths, replicas: Replicas, warn: (message: string) => void) {
    this.#open = () => {
      const credentials = new Credentials(settings, warn);
      const address = credentials.current().token && replicas.inClearText();
      if (!address) return credentials;
      throw new TypeError(`replicas: ${address}: a token is never sent in clear text, so leave out http://`);
    };
    // A client is often made before a test's cluster, which needs no token.
    if (settings.tokenFile || !process.env.TRIUMVIR_TOKEN_FILE) this.#open();
  }

  isConnected(replica: string): boolean {
    return Boolean(this.#sockets.get(replica)?.size);
  }

  /**
   * Its socket does not keep the process alive, because nobody may be waiting for the reply. It throws as long as the
   * credentials have never been usable.
   */
  send(replica: string, request: Request): Promise<Reply> {
    const used = this.access();
    return this.sendOnce(replica, request, used).then((reply) => {
      if (!("status" in reply && DENIALS.includes(reply.status))) return reply;
      const fresh = this.access({ atOnce: true });
      const hasChanged = fresh.context !== used.context || fresh.token !== used.token;
      return hasChanged && isNotApplied(reply.text) ? this.sendOnce(replica, request, fresh) : reply;
    });
  }

  /** The environment is read at the first use. */
  access(options?: { atOnce: boolean }): Access {
    return (this.#credentials ??= this.#open()).current(options);
  }

  close(): void {
    this.#pool?.agent.destroy();
    this.#sockets.forEach((all) => all.forEach((socket) => socket.destroy()));
    this.#sockets.clear();
  }

  private sendOnce(replica: string, request: Request, access: Access): Promise<Reply> {
    const reply = outside(() => new Promise<Reply>((resolve) => this.start(replica, request, access, resolve)));
    return reply.catch((error) => ({ reason: error.message, wasSent: false }));
  }

  /** The connections with earlier certificates close as soon as they are idle. */
  private agentFor({ context, token }: Access): http.Agent {
    const old = this.#pool;
    if (old && old.context === context) return old.agent;
    if (old) {
      old.agent.maxFreeSockets = 0;
      for (const idle of Object.values(old.agent.freeSockets)) idle?.forEach((socket) => socket.destroy());
    }
    // No variable of the environment lets a token go to a server that is not verified.
    const secure = { secureContext: context, maxCachedSessions: 0, ...(token && { rejectUnauthorized: true }) };
    const agent = context ? new https.Agent({ keepAlive: true, ...secure }) : new http.Agent({ keepAlive: true });
    this.#pool = { agent, context };
    return agent;
  }

  private start(
    replica: string,
    { method, path, body, headers, signal, timeout = ANSWER_TIMEOUT }: Request,
    access: Access,
    resolve: (reply: Reply) => void,
  ): void {
    const [agent, isSecure] = [this.agentFor(access), Boolean(access.context)];
    const colon = replica.lastIndexOf(":");
    const request = (isSecure ? https : http).request({
      agent,
      host: replica.slice(0, colon).replace(/[[\]]/g, ""),
      port: Number(replica.slice(colon + 1)),
      method,
      path,
      headers: {
        ...headers,
        ...(access.token && { authorization: `Bearer ${access.token}` }),
        "content-type": "application/json",
        "content-length": Buffer.byteLength(body),
      },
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
    const timers = [setTimeout(fail, timeout, "no answer in time").unref()];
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
      // The replica may close it, because it has not read the body. That would put the next request in doubt.
      if (DENIALS.includes(response.statusCode ?? 0)) request.shouldKeepAlive = false;
      let text = "";
      response.setEncoding("utf8").on("data", (more) => (text += more));
      response.on("end", () => end({ status: response.statusCode ?? 0, text }));
      response.on("error", () => fail("the connection is closed"));
    });
    request.end(body);
    forget = onAbort(signal, () => fail("the request is cancelled"));
  }

  private count(replica: string, socket: Socket): void {
    const all = this.#sockets.getOrInsertComputed(replica, () => new Set()).add(socket);
    socket.once("close", () => all.delete(socket));
  }
}

/** Only a replica says so. A gateway may have forwarded the request that it refuses. */
function isNotApplied(text: string): boolean {
  try {
    return JSON.parse(text).applied === "not-applied";
  } catch {
    return false;
  }
}
