// The connections of pg.

import { firstValue, isSelect, type Method, type Native } from "../branches/driver.js";
import { CLOSED } from "../branches/mistakes.js";
import { bound } from "../common/context.js";
import { ignore } from "../common/waiting.js";
import type { Loan, Wire } from "./native.js";

// Past the application's parsers.
const AS_TEXT = { getTypeParser: () => String };

export const pg: Wire = {
  kind: "postgres",
  methods: ["query"],
  async query(send, statements) {
    const text = statements.join("; ");
    // pg takes long to copy an object.
    if (!isSelect(statements.at(-1) ?? "")) return void (await send(text));
    const results = await send({ text, rowMode: "array", types: AS_TEXT });
    return firstValue((Array.isArray(results) ? results.at(-1) : results).rows);
  },
  close: (client) => client.end().catch(ignore),
  fault(client) {
    const stream = client.connection?.stream;
    if (stream && !("processID" in client)) return "this version of pg has no `processID`: use a pool";
    // Its queries would wait for ever.
    const isNew = stream?.pending && !stream.connecting && !stream.destroyed;
    return isNew ? "the client is not connected: await its `connect()`" : undefined;
  },
  replacement(name, loan) {
    const { gate, lender } = loan;
    if (name === "query") return (...args) => gatedQuery(loan, args);
    if (name === "release" && !lender.isSingle) return (isBroken) => void (isBroken && gate.note(CLOSED));
    if (name !== "end") return undefined;
    return async (callback) => {
      gate.note(CLOSED);
      callback?.();
    };
  },
  fail(args, error, state) {
    if (args[0]?.submit) throw error;
    const callback = callbackOf(args);
    if (callback) return process.nextTick(callback, error);
    return state ? state.reported(Promise.reject(error)) : Promise.reject(error);
  },
};

function callbackOf(args: Native[]): Method | undefined {
  return [args[2], args[1], args[0]?.callback].find((one) => typeof one === "function");
}

export function gatedQuery(loan: Pick<Loan, "gate" | "call">, args: Native[]): unknown {
  const [given, values] = args;
  if (given?.submit) {
    // A cursor or a stream.
    loan.gate.check(given.text ?? given.cursor?.text);
    return loan.call("query", ...args);
  }
  const send = (replacement?: string) =>
    new Promise((resolve, reject) => {
      // Some versions of pg write the callback into the object, which the application may use again.
      const own = given && typeof given === "object" ? { ...given, text: given.text, values: given.values } : given;
      const done = (error: unknown, result: unknown) => (error ? reject(error) : resolve(result));
      loan.call("query", replacement ?? own, typeof values === "function" ? undefined : values, done);
    }).catch((error) => {
      // As in pg: the stack leads to the application, not to the socket.
      if (typeof error === "object") Error.captureStackTrace(error);
      throw error;
    });
  const details = { connection: loan, values: Array.isArray(values) ? values : given?.values };
  const result = loan.gate.run(given?.text ?? given, send, details);
  const callback = callbackOf(args);
  if (!callback) return result;
  result.then(
    (rows) => process.nextTick(bound(callback), null, rows),
    (error) => process.nextTick(bound(callback), error),
  );
  return undefined;
}
