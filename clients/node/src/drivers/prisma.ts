// Prisma 7, with a driver adapter. A client extension shows each operation to the gate.

import { outside, refuseStray } from "../context";
import { shared } from "../shared";
import { type Gate, inTurn, isSelect, type Library, type Native } from "./driver";

// Prisma would end its transaction after five seconds, and wait only two for a connection.
const UNLIMITED = { timeout: 2 ** 31 - 1, maxWait: 2 ** 31 - 1 };
const NESTED_WRITE = /^(create|connect|disconnect|update|upsert|delete|set$)/;
const GUARD_LAST = "call `guarded` on the result of your last `$extends`, and register what it returns";

/** By the result of `guarded`. */
const originals = shared("Prisma clients", () => new WeakMap<object, object>());

export const prisma: Library = {
  recognises: (client) => typeof client.$extends === "function" && typeof client.$executeRawUnsafe === "function",

  driver(given) {
    const client = originals.get(given) ?? given;
    if (client.$triumvirGuard) throw new TypeError(GUARD_LAST);
    return {
      withSession(work, gate) {
        let plain: Native;
        const $allOperations = (call: Native) => operate(gate, plain, call);
        return client.$extends({ query: { $allOperations } }).$transaction((tx: Native) => {
          plain = tx.$parent;
          const rowsOf = (sql: string) => plain[isSelect(sql) ? "$queryRawUnsafe" : "$executeRawUnsafe"](sql);
          const handle = handleOf(tx, gate);
          return work({ handle, query: inTurn(rowsOf, false), isInTransaction: true, showsStatements: true });
        }, UNLIMITED);
      },
    };
  },

  guard(client) {
    if (originals.has(client)) return client;
    const $allOperations = async ({ args, query }: Native) => (refuseStray(), query(args));
    const copy = client.$extends({ client: { $triumvirGuard: () => true }, query: { $allOperations } });
    originals.set(copy, client);
    return copy;
  },
};

function handleOf(tx: Native, gate: Gate): unknown {
  const inOrder = async (operations: PromiseLike<unknown>[]) => {
    const results = [];
    for (const operation of operations) results.push(await operation);
    return results;
  };
  const $transaction = (work: Native, options?: { isolationLevel?: string }) =>
    gate.savepoint(() => (Array.isArray(work) ? inOrder(work) : work(handle)), options?.isolationLevel);
  const handle: unknown = new Proxy(tx, { get: (_, name) => (name === "$transaction" ? $transaction : tx[name]) });
  return handle;
}

async function operate(gate: Gate, plain: Native, { model, operation, args, query }: Native): Promise<unknown> {
  const sql = model ? undefined : Array.isArray(args) ? args[0] : (args.sql ?? args.strings?.join("?"));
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
