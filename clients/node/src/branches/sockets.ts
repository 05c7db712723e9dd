// A server keeps a session that waits for its standby server or for a lock, even if its client has gone.
// To close such a connection, and to let the pool open another, would use up the server's connections.

import { connect } from "node:net";
import { ignore } from "../common/waiting.js";
import type { Native } from "./driver.js";

const CANCEL_REQUEST = 80877102;
/** In milliseconds. The last is for a dead network that keepalive does not notice. */
const [CANCEL_FOR, KEEPALIVE_AFTER, LINGER_FOR] = [2000, 5000, 600_000];

/** Cancels the statement of a client of pg. Its own `cancel` needs a private field, and handles no errors. */
export function cancel(client: Native): Promise<unknown> {
  return new Promise((resolve) => {
    if (client.native) return client.native.cancel(resolve);
    const { remoteAddress: host, remotePort: port } = client.connection.stream;
    if (!host && !client.host.startsWith("/")) return resolve(undefined);
    const request = Buffer.alloc(16);
    [request.length, CANCEL_REQUEST, client.processID, client.secretKey].forEach((n, i) => request.writeInt32BE(n, 4 * i));
    const socket = connect(host ? { host, port } : { path: `${client.host}/.s.PGSQL.${client.port}` });
    socket.setTimeout(CANCEL_FOR, () => socket.destroy());
    socket.on("error", ignore).on("close", resolve).resume().write(request);
  });
}

/** Waits until a connection of mysql2 has its answer, or its network is dead. */
export function linger(connection: Native, answer: Promise<unknown>): Promise<unknown> {
  connection?.stream?.setKeepAlive?.(true, KEEPALIVE_AFTER);
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, LINGER_FOR).unref();
    void answer.then(resolve, resolve).finally(() => clearTimeout(timer));
  });
}
