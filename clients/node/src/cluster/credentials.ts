// The certificate or the token of the application. Both are replaced while programs run.

import { existsSync, readFileSync, statSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { createSecureContext, type SecureContext } from "node:tls";
import { shown } from "../common/errors.js";

// After so many milliseconds, the next request reads the files again.
const READ_EVERY = 1000;
const TOKEN_MAX = 65_536;

export type CredentialPaths = { credentials?: string; tokenFile?: string };

/** What one request uses. With a token, it always has a context. */
export interface Access {
  context?: SecureContext;
  /** What the context is made of: the CA, the certificate and the key, as far as they are given. */
  files?: Buffer[];
  token?: string;
}

/** Its fields are private also at run time, so that no dump of a client shows a secret. */
export class Credentials {
  readonly #tlsFiles: string[] = [];
  readonly #tokenFile?: string;
  readonly #warn: (message: string) => void;
  #contents?: Buffer[];
  #access: Access = {};
  #read = performance.now();
  #complaint = "";

  /** Throws unless the files are usable. */
  constructor({ credentials, tokenFile }: CredentialPaths, warn: (message: string) => void) {
    const [directory, named] = [directoryOf(credentials), tokenFile || process.env.TRIUMVIR_TOKEN_FILE];
    this.#warn = warn;
    // The program may change its working directory.
    this.#tokenFile = named ? resolve(named) : undefined;
    if (directory) {
      const [ca, cert, key, token] = ["ca.crt", "tls.crt", "tls.key", "token"].map((name) => resolve(directory, name));
      if (!named && existsSync(token) && !existsSync(cert) && !existsSync(key)) this.#tokenFile = token;
      this.#tlsFiles = this.#tokenFile ? [ca] : [ca, cert, key];
    }
    if (!directory && !named) return;
    this.#access = { context: this.#readContext(), files: this.#contents, token: this.#readToken() };
  }

  /** What was last usable outlasts a writer that is not atomic. */
  current({ atOnce = false } = {}): Access {
    const now = performance.now();
    if (!this.#access.context || (!atOnce && now - this.#read < READ_EVERY)) return this.#access;
    this.#read = now;
    const complaints: string[] = [];
    const tried = <T>(read: () => T, last: T): T => {
      try {
        return read();
      } catch (error) {
        complaints.push((error as Error).message);
        return last;
      }
    };
    const { context, token } = this.#access;
    this.#access = {
      context: tried(() => this.#readContext(), context),
      files: this.#contents,
      token: tried(() => this.#readToken(), token),
    };
    const complaint = complaints.join("; ");
    if (complaint && complaint !== this.#complaint) this.#warn(`keeping the last usable credentials: ${complaint}`);
    this.#complaint = complaint;
    return this.#access;
  }

  /** It stays the same object as long as the files do not change. */
  #readContext(): SecureContext | undefined {
    try {
      const contents = this.#tlsFiles.map((file) => readFileSync(file));
      if (this.#contents?.every((one, at) => one.equals(contents[at]))) return this.#access.context;
      const empty = this.#tlsFiles.find((_, at) => !contents[at].length);
      if (empty) throw new Error(`${empty} is empty`);
      const [ca, cert, key] = contents;
      const context = createSecureContext({ ca, cert, key });
      this.#contents = contents;
      return context;
    } catch (error) {
      throw new TypeError(`credentials: ${shown(error)}`, { cause: error });
    }
  }

  #readToken(): string | undefined {
    const file = this.#tokenFile;
    if (!file) return undefined;
    let token: string | undefined;
    try {
      // `trim` also removes a BOM.
      if (statSync(file).size <= TOKEN_MAX) token = readFileSync(file, "utf8").trim();
    } catch (error) {
      throw unreadable(file, error as NodeJS.ErrnoException);
    }
    if (token === "") throw new TypeError(`token file: ${file} is empty`);
    if (token && /^[!-~]+$/.test(token)) return token;
    throw new TypeError(`token file: ${file} must have one token of at most 64 KiB, in ASCII without spaces`);
  }
}

function directoryOf(given?: string): string | undefined {
  const { TRIUMVIR_CREDENTIALS: ours, CREDENTIALS: unprefixed } = process.env;
  // The application may have a variable of that name, with a secret.
  if (!given && !ours && unprefixed && existsSync(join(unprefixed, "ca.crt"))) {
    throw new TypeError("set TRIUMVIR_CREDENTIALS in place of CREDENTIALS");
  }
  return given || ours || undefined;
}

function unreadable(tokenFile: string, cause: NodeJS.ErrnoException): TypeError {
  // Every JWT begins like this. The cause is left out, because its message would put the token into a log.
  if (basename(tokenFile).startsWith("eyJ")) return new TypeError("token file: it has the token itself, not a path");
  const fault = cause.code === "ENOENT" ? "does not exist" : `cannot be read: ${cause.code}`;
  return new TypeError(`token file: ${tokenFile} ${fault}`, { cause });
}
