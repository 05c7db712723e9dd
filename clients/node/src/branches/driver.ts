// The interface between the package and a database library.

/** An object of a library. The package depends on none, not even for types. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type Native = any;
export type Method = (...args: Native[]) => Native;

/** Makes a library's object usable as a registered database. Register the driver in its place. */
export interface Driver<Handle = unknown> {
  /** The kind of its server, where `mariadb` includes MySQL. Default: the kind of the participant. */
  kind?: "postgres" | "mariadb";
  /**
   * Opens the library's own transaction, or takes one connection, and calls `work`. Ends the transaction, and gives the
   * connection back, when `work` has settled. The package ignores a failure of that end.
   */
  withSession(work: (session: Session<Handle>) => Promise<void>, gate: Gate): PromiseLike<unknown>;
}

/** One connection, which the package owns until the transaction ends. */
export interface Session<Handle = unknown> {
  /** What blocks get. It sends the application's statements through the gate. */
  handle: Handle;
  /**
   * Runs statements of the package in order, past the gate. If the last one begins with SELECT, WITH or SHOW, it
   * resolves with the first value of its first row. For PostgreSQL, it may join the statements with semicolons.
   */
  query(statements: readonly string[]): Promise<unknown>;
  /** Whether the library has sent BEGIN. Otherwise the package does. */
  isInTransaction?: boolean;
  /** Whether the gate gets the text of all raw statements. Otherwise, `LOCK TABLE` needs the option `lock`. */
  showsStatements?: boolean;
  /** The isolation level that the library is configured to use. */
  isolation?: string;
  /** An object that stands for the physical connection. The package then checks its identity only once. */
  connection?: object;
  /** Closes the connection, so that its pool drops it. Without this, MariaDB is asked to end the session. */
  close?(): Promise<unknown>;
  /** Keeps `work` open until the outcome is known. It resolves only after a commit, so after-commit hooks tell the truth. */
  hasHooks?: boolean;
  /** Runs before the first block, and may use the handle. */
  afterBegin?(): Promise<unknown>;
  /** Runs after the last block, and may use the handle. */
  beforePrepare?(): Promise<unknown>;
}

/** A method of a session of PostgreSQL whose library hides the connection. It makes the pool drop that. */
export const EVICT = Symbol.for("triumvir.evict");

/** What else a driver knows about a statement. */
export interface StatementDetails {
  /** If the library believes that it has several connections: an object for the one in use. */
  connection?: object;
  /** The array of its parameters. One of them may be the name for `set_config`. */
  values?: unknown;
}

/** Sees the application's statements at one database of one transaction. */
export interface Gate {
  /**
   * Runs a statement with `send`, or rejects if it must not reach the server. `sql` is its text, unless the library has
   * built it. If `send` gets a `replacement`, it sends that instead: BEGIN becomes SAVEPOINT, for example.
   */
  run<R>(sql: string | undefined, send: (replacement?: string) => PromiseLike<R>, details?: StatementDetails): Promise<R>;
  /** Runs `work` in a savepoint, in place of the library's own transaction. Rejects if that needs a higher `isolation`. */
  savepoint<R>(work: () => R, isolation?: string): Promise<Awaited<R>>;
  /** Throws if no statement may be sent now. It is for cursors and streams, which `run` cannot follow. */
  check(): void;
}

/** What the package knows about one library. It recognises objects by their properties, and imports nothing. */
export interface Library {
  recognises(database: Native): boolean;
  driver(database: Native): Driver;
  /** Returns the database, or a copy, that refuses queries inside transactions. */
  guard(database: Native): object;
}

export function isSelect(sql: string): boolean {
  return /^\s*(select|with|show)\b/i.test(sql);
}

export function firstValue(rows: unknown): unknown {
  const row = Array.isArray(rows) ? rows[0] : undefined;
  return row && (Object.values(row)[0] ?? "");
}

/** `Session.query` for a function that returns the rows of one statement. With `joins`, it also takes several at once. */
export function oneByOne(rowsOf: (sql: string) => PromiseLike<unknown>, joins: boolean): Session["query"] {
  return async (statements) => {
    const select = isSelect(statements.at(-1) ?? "") ? statements.at(-1) : undefined;
    const others = select ? statements.slice(0, -1) : statements;
    for (const sql of joins && others.length ? [others.join("; ")] : others) await rowsOf(sql);
    return select && firstValue(await rowsOf(select));
  };
}
