// Tokens and certificates that change while a client runs, with one real replica that trusts the test's issuer.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { generateKeyPairSync, randomInt, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { inspect, promisify } from "node:util";
import { Refused, Unavailable, Unknown } from "triumvir";
import { LocalCluster } from "triumvir/testing";
import { blockingRuns, client, ending, ignore, until, working } from "./shop.mjs";

const CONFIG = `
[issuer.test]
url = "https://issuer.test"
audience = "triumvir"
keys_file = "keys.json"

[[issuer.test.rule]]
claims = { sub = "web" }
role = "client"
`;
const DENIAL = { code: "TV0053", applied: "not-applied", retry: "no" };
const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });

function token(seconds = 3600) {
  const exp = Math.floor(Date.now() / 1000) + seconds;
  const claims = { iss: "https://issuer.test", aud: "triumvir", sub: "web", exp, jti: randomUUID() };
  const encoded = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const parts = [{ alg: "ES256", kid: "1" }, claims].map(encoded);
  const signature = sign("sha256", Buffer.from(parts.join(".")), { key: privateKey, dsaEncoding: "ieee-p1363" });
  return [...parts, signature.toString("base64url")].join(".");
}

const commit = (web) => web.transact((transaction) => web.saga("order").start(randomUUID(), null, { transaction }));

async function refusal(web) {
  let refused;
  await until(async () => (refused = await commit(web).then(ignore, (error) => error)));
  assert(refused instanceof Refused && refused.code === "TV0053", refused);
  return refused;
}

function setVariable(test, file) {
  process.env.TRIUMVIR_TOKEN_FILE = file;
  test.after(() => delete process.env.TRIUMVIR_TOKEN_FILE);
}

describe("credentials that change", () => {
  let cwd, server, exit, port, replicas;
  // A replica refuses variables of other tests, such as TRIUMVIR_TEST_POSTGRES.
  const env = { PATH: process.env.PATH };
  const run = (...args) => promisify(execFile)("triumvir", args, { cwd, env });

  before(async () => {
    cwd = mkdtempSync(join(tmpdir(), "triumvir-"));
    writeFileSync(join(cwd, "server.toml"), CONFIG);
    const keys = [{ ...publicKey.export({ format: "jwk" }), kid: "1" }];
    writeFileSync(join(cwd, "keys.json"), JSON.stringify({ keys }));
    await run("cert", "init", "certs", "--replicas=1=127.0.0.1", "--clients=web");
    await until(() => {
      // It ends if its port is in use.
      if (server?.exitCode !== null) {
        port = randomInt(23000, 23900);
        const args = ["server", "--replica=1", `--initial-cluster=1=127.0.0.1:${port}`, "--tls=certs/replica-1"];
        args.push("--config=server.toml", `--data=data-${port}`);
        server = spawn("triumvir", args, { cwd, env, stdio: ["ignore", "ignore", "inherit"] });
        [exit, replicas] = [once(server, "exit"), [`127.0.0.1:${port + 100}`]];
      }
      return commit(client({ replicas, credentials: join(cwd, "certs/client-web"), patience: 1000 })).catch(ignore);
    });
  });

  after(async () => {
    server?.kill("SIGKILL");
    await exit;
    rmSync(cwd, { recursive: true });
  });

  /** A client whose directory has the CA and a valid token. */
  function withToken(options) {
    const credentials = mkdtempSync(join(cwd, "web-"));
    const [file, logged] = [join(credentials, "token"), []];
    copyFileSync(join(cwd, "certs/client-web/ca.crt"), join(credentials, "ca.crt"));
    writeFileSync(file, token());
    const web = client({ replicas, credentials, logger: { warn: (line) => logged.push(line) }, ...options });
    return { web, file, count: (text) => logged.filter((line) => line.includes(text)).length };
  }

  test("a call that blocks the event loop keeps its lease, with a certificate or a token", async () => {
    const [credentials, tokenFile] = [join(cwd, "certs/client-web"), join(cwd, "busy.token")];
    writeFileSync(tokenFile, token());
    const runs = [{}, { tokenFile }].map((more, i) => blockingRuns({ replicas, credentials, ...more }, `busy-${i}`, ["a"]));
    assert.deepEqual(await Promise.all(runs), [["a"], ["a"]]);
  });

  test("a token rotates, and an expired one is refused", async () => {
    const [{ web, file, count }, expired] = [withToken(), token(-3600)];
    await commit(web);
    writeFileSync(file, expired);
    const refused = await refusal(web);
    assert.match(refused.message, /expired/);
    assert(!inspect([web, refused], { depth: Infinity, showHidden: true }).includes(expired) && !count(expired));
    // The refusal makes it read the file at once.
    writeFileSync(file, `\ufeff ${token()}\r\n`);
    await commit(web);

    writeFileSync(file, "");
    await until(() => commit(web).then(() => count(`${file} is empty`)));
  });

  test("the variable's token replaces the certificate", async (test) => {
    const { file } = withToken();
    writeFileSync(file, token(-3600));
    setVariable(test, file);
    await assert.rejects(commit(client({ replicas, credentials: join(cwd, "certs/client-web") })), /expired/);
    // Node.js does not know the cluster's CA.
    const unverified = (error) => error instanceof Unavailable && /certificate|in time/.test(error.message);
    await assert.rejects(commit(client({ replicas, patience: 0 })), unverified);
  });

  test("an unusable file is named, and a local cluster needs none", async (test) => {
    const tokenFile = join(cwd, "own");
    const named = ({ message }) => message.startsWith(`token file: ${tokenFile} `) && !message.includes("secret");
    setVariable(test, tokenFile);
    for (const content of [undefined, " \n", "secret\nx: y", "secreté", "secret".repeat(20_000)]) {
      if (content) writeFileSync(tokenFile, content);
      assert.throws(() => client({ tokenFile }), named);
      await assert.rejects(commit(client()), named);
    }
    assert.throws(() => client({ tokenFile: "eyJsecret" }), /^TypeError: token file: it has the token itself/);
    assert.throws(() => client({ tokenFile: "eyJsecret" }), (error) => !inspect(error).includes("eyJsecret"));
    writeFileSync(tokenFile, "secret");
    assert.throws(() => client({ tokenFile, replicas: "a:1, http://b:2" }), /http:\/\/b:2: .* clear text/);
    const local = await LocalCluster.start({ keys: "kv" });
    await commit(client({ replicas: local.replicas })).finally(local.stop);
  });

  test("a worker and a wait go on after a new token", async (test) => {
    const { web, file, count } = withToken();
    let [calls, mayEnd] = [0, false];
    async function encode(call) {
      for (calls++; !mayEnd; await setTimeout(10)) await call.heartbeat();
    }
    test.after(() => (mayEnd = true));
    const video = web.saga("video").call("encode", encode, { timeout: 90_000 });
    const end = ending(await video.start(1));
    const stop = working(test, video);
    await until(() => calls);
    writeFileSync(file, token(-3600));
    const reasons = ["retries its claim", "cannot renew", "a heartbeat", "the wait for"];
    await until(() => reasons.every(count));
    writeFileSync(file, token());
    mayEnd = true;
    assert.deepEqual([await end, calls], ["done", 1]);
    assert.equal(await ending(video.start(2)), "done");
    assert.equal(count("expired"), reasons.length);
    await stop();
  });

  test("open connections do not keep a replaced or revoked certificate", async () => {
    const credentials = mkdtempSync(join(cwd, "web-"));
    const issue = (name) => run("cert", "issue", "certs", "client", name, "--into", credentials);
    await issue("renewed");
    writeFileSync(join(credentials, "token"), "beside a certificate, it is ignored");
    const web = client({ replicas, credentials });
    await commit(web);
    const where = [`--replicas=127.0.0.1:${port}`, "--tls=certs/operator-admin"];
    await run("access", "revoke", "--certificate", credentials, "--because=a test", ...where);
    await refusal(web);
    await issue("renewed");
    await commit(web);
    await issue("renewed=saga.other");
    await refusal(web);
  });

  test("a new token gets one more try, and ends no doubt", async (test) => {
    const [cert, key] = ["tls.crt", "tls.key"].map((name) => readFileSync(join(cwd, "certs/replica-1", name)));
    for (const [first, kind, requests] of [
      [[401, DENIAL], Refused, 2],
      [[401, {}], Unknown, 1],
      [[502, {}], Unknown, 3],
    ]) {
      const seen = [];
      const gateway = createServer({ cert, key }, (request, response) => {
        writeFileSync(file, String(seen.push(request.headers.authorization)));
        const [status, document] = seen.length === 1 ? first : [401, DENIAL];
        response.writeHead(status).end(JSON.stringify(document));
      });
      await once(gateway.listen(0, "127.0.0.1"), "listening");
      test.after(() => gateway.close().closeAllConnections());
      const { web, file } = withToken({ replicas: [`127.0.0.1:${gateway.address().port}`] });
      await assert.rejects(web.saga("order").start(1), kind);
      assert.equal(seen.length, requests);
      if (requests > 1) assert.equal(seen.at(-1), `Bearer ${requests - 1}`);
    }
  });
});
