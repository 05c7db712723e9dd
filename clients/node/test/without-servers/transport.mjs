// The forms of HTTP that a gateway may use.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Unavailable, Unknown } from "triumvir";
import { ignore, newClient, until } from "../helpers.mjs";

const ID = "0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21";
const BODY = '{"outcome":"aborted","é":1}';
const LENGTH = Buffer.byteLength(BODY);
const OK = "HTTP/1.1 200 OK\r\n";
const WHOLE = `${OK}Content-Length: ${LENGTH}\r\n\r\n${BODY}`;
const CHUNKED = `${OK}Transfer-Encoding: chunked\r\n\r\n`;

/** Answers each request with these bytes, one at a time. */
async function answering(test, answer, { closes = false, patience = 0 } = {}) {
  const sockets = [];
  const server = createServer({ noDelay: true }, (socket) => {
    sockets.push(socket.on("error", ignore));
    socket.on("data", async () => {
      for (const byte of Buffer.from(answer)) await setImmediate(socket.write(Buffer.of(byte)));
      if (closes) socket.end();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const stop = () => (server.close(), sockets.forEach((socket) => socket.end()));
  test.after(stop);
  return { sockets, stop, asking: newClient({ replicas: [`127.0.0.1:${server.address().port}`], patience }) };
}

for (const [name, answer, connections] of [
  ["a length", WHOLE, 1],
  ["an interim answer", `HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n${WHOLE}`, 1],
  ["chunks", `${CHUNKED}2;a=b\r\n{"\r\n${(LENGTH - 2).toString(16)}\r\n${BODY.slice(2)}\r\n0\r\nA: b\r\n\r\n`, 1],
  ["Connection: close", WHOLE.replace(OK, `${OK}Connection: Close\r\n`), 2],
  ["no length", `HTTP/1.0 200 OK\r\n\r\n${BODY}`, 2],
]) {
  test(`an answer with ${name}`, async (test) => {
    const { asking, sockets } = await answering(test, answer, { closes: name === "no length" });
    assert.deepEqual([await asking.abort(ID), await asking.abort(ID)], ["aborted", "aborted"]);
    assert.equal(sockets.length, connections);
  });
}

for (const [answer, reason] of [
  ["SSH-2.0\r\n\r\n", /Parse Error/],
  [`${CHUNKED}${LENGTH.toString(16)}\r\n${BODY}\r\n`, /closed/],
  [WHOLE.slice(0, -1), /closed/],
]) {
  test(`${JSON.stringify(answer)} is no answer`, async (test) => {
    const { asking } = await answering(test, answer, { closes: true });
    await assert.rejects(asking.abort(ID), (error) => error instanceof Unknown && reason.test(error.message));
  });
}

test("a request is not sent on a connection that the replica has closed", async (test) => {
  const { asking, sockets, stop } = await answering(test, WHOLE);
  await asking.abort(ID);
  stop();
  await until(() => sockets[0].destroyed);
  await assert.rejects(asking.saga("order").start(1), Unavailable);
});
