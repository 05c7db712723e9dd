// Prisma 7, with a driver adapter. A client extension shows each operation to the gate.

import { EVICT, type Gate, isSelect, type Library, type Native, oneByOne } from "../branches/driver.js";
import { STRAY } from "../branches/mistakes.js";
import { around, noteOpened, refuseStray } from "../branches/scopes.js";
import { outside } from "../common/context.js";
import { shared } from "../common/shared.js";
import { Level } from "./levels.js";

// Prisma would end its transaction after five seconds, and wait only two for a connection.
export const UNLIMITED = { timeout: 2 ** 31 - 1, maxWait: 2 ** 31 - 1 };
const NESTED_WRITE = /^(create|connect|disconnect|update|upsert|delete|set$)/;
const READS = /^(find(Unique|First)(OrThrow)?|findMany|count|aggregate|groupBy)$/;
const WRITES = /^((create|update|delete)(Many(AndReturn)?)?|upsert)$/;
const RAW = ["$executeRaw", "$executeRawUnsafe", "$queryRaw", "$queryRawUnsafe", "$queryRawTyped"];
// Prisma listens for the loss of a transaction's connection, and its ROLLBACK waits for that.
const END_SESSION = ["ROLLBACK AND CHAIN", "SET LOCAL ROLE NONE", "SELECT pg_terminate_backend(pg_backend_pid())"];
const UNSUPPORTED = "this version of Prisma is not supported: the package needs";
const GUARD_LAST = "call `guarded` on the result of your last `$extends`, and register what it returns";

/** By the result of `guarded`. */
const originals = shared("Prisma clients", () => new WeakMap<object, object>());
const guardedAncestors = shared("guarded Prisma clients", () => new WeakSet<object>());
const watchedAdapters = shared("watched Prisma adapters", () => new WeakSet<object>());

const isModel = (member: Native) => typeof member?.findMany === "function";

export const prisma: Library = {
  recognises: (client) => typeof client.$extends === "function" && typeof client.$executeRawUnsafe === "function",

  driver(given) {
    const client = originals.get(given) ?? given;
    if (client.$triumvirGuard) throw new TypeError(GUARD_LAST);
    watchAdapter(client);
    return {
      withSession(work, gate) {
        let plain: Native;
        const $allOperations = (call: Native) => operate(gate, plain, call);
        return client.$extends({ query: { $allOperations } }).$transaction((tx: Native) => {
          plain = tx.$parent;
          const rowsOf = (sql: string) => plain[isSelect(sql) ? "$queryRawUnsafe" : "$executeRawUnsafe"](sql);
          const handle = handleOf(tx, new Level(gate));
          const query = oneByOne(rowsOf, false);
          const own = { [EVICT]: () => query(END_SESSION) };
          return work({ ...own, handle, query, isInTransaction: true, showsStatements: true });
        }, UNLIMITED);
      },
    };
  },

  guard(client) {
    if (originals.has(client)) return client;
    watchAdapter(client);
    guardAncestors(client);
    const $allOperations = async ({ args, query }: Native) => (refuseStray(), query(args));
    const copy = client.$extends({ client: { $triumvirGuard: () => true }, query: { $allOperations } });
    if (!copy.$parent) throw new TypeError(`${UNSUPPORTED} its \`$parent\``);
    originals.set(copy, client);
    return copy;
  },
};

/** From the client's next `$connect` on, a branch knows its connection of pg, which shows the warnings. */
function watchAdapter(client: Native): void {
  if (!client._engineConfig) throw new TypeError(`${UNSUPPORTED} its \`_engineConfig\``);
  const factory = client._engineConfig.adapter;
  if (factory?.adapterName !== "@prisma/adapter-pg" || !factory.connect || watchedAdapters.has(factory)) return;
  watchedAdapters.add(factory);
  const connect = factory.connect.bind(factory);
  factory.connect = async () => {
    const adapter = await connect();
    const start = adapter.startTransaction.bind(adapter);
    adapter.startTransaction = (...args: unknown[]) => start(...args).then((tx: Native) => (noteOpened(tx.client), tx));
    return adapter;
  };
}

/** An extension often queries a client below it, which no later extension sees. So these get their methods wrapped. */
function guardAncestors(client: Native): void {
  if (guardedAncestors.has(client)) return;
  guardedAncestors.add(client);
  const refusal = () => {
    const state = around();
    return state?.reported(Promise.reject(state.refuse(STRAY)));
  };
  for (const name of Object.keys(client)) {
    if (isModel(client[name])) client[name] = observed(client[name], refusal);
  }
  if (client.$parent && client.$parent !== client) return guardAncestors(client.$parent);
  // All clients above inherit these, also those of transactions, which have no `$extends`.
  for (const name of [...RAW, "$transaction"].filter((name) => client[name])) {
    const method = client[name];
    client[name] = function (this: Native, ...args: unknown[]) {
      return (this.$extends && refusal()) || method.apply(this, args);
    };
  }
}

/** Calls `before` with the name of each operation. A result of that takes the operation's place. */
function observed(model: Native, before: (operation: string) => unknown): unknown {
  return new Proxy(model, {
    get(_, name) {
      if (typeof name !== "string" || !(READS.test(name) || WRITES.test(name))) return model[name];
      return model[name] && ((...args: unknown[]) => before(name) ?? model[name](...args));
    },
  });
}

function handleOf(tx: Native, level: Level): unknown {
  const inOrder = async (operations: PromiseLike<unknown>[]) => {
    const results = [];
    for (const operation of operations) results.push(await operation);
    return results;
  };
  const $transaction = (work: Native, options?: { isolationLevel?: string }) =>
    Array.isArray(work)
      ? level.gate.savepoint(() => inOrder(work), options?.isolationLevel)
      : level.transaction((inner) => work(handleOf(tx, inner)), options?.isolationLevel);
  return new Proxy(tx, {
    get(_, name) {
      if (name === "$transaction") return $transaction;
      if (RAW.includes(name as string)) return (...args: unknown[]) => (level.use(true), tx[name](...args));
      return isModel(tx[name]) ? observed(tx[name], (operation) => level.use(WRITES.test(operation))) : tx[name];
    },
  });
}

async function operate(gate: Gate, plain: Native, { model, operation, args, query }: Native): Promise<unknown> {
  const sql = model ? undefined : Array.isArray(args) ? args[0] : (args.sql ?? args.strings?.join("?"));
  if (!model && sql === undefined) throw new TypeError(`${UNSUPPORTED} the text of ${operation}`);
  const raw = operation.startsWith("$query") ? "$queryRawUnsafe" : "$executeRawUnsafe";
  let harmless: unknown;
  const send = async (replacement?: string) => {
    if (replacement) return outside(async () => plain[raw](replacement));
    return query(args).catch((error: Native) => {
      // A missing record is an answer, unless a nested write has changed something before.
      if (error?.code !== "P2025" || hasNestedWrite(args)) throw error;
      harmless = error;
    });
  };
  const result = await gate.run(sql, send, { values: sql && (Array.isArray(args) ? args.slice(1) : args.values) });
  if (harmless) throw harmless;
  return result;
}

function hasNestedWrite({ data, create, update }: Native = {}): boolean {
  const fields = [data, create, update].flatMap((one) => Object.values(one ?? {}));
  return fields.some(
    (field) => typeof field === "object" && Object.keys(field ?? {}).some((key) => NESTED_WRITE.test(key)),
  );
}
