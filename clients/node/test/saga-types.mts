// Is only compiled: a typed saga checks its names and results, and programs for 634e3262 compile as before.

import type * as pg from "pg";
import type { Call, CallAttempt, Saga, SagaDescription, SagaHandle, SagaHistory, Step } from "triumvir";
import { Triumvir } from "triumvir";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
/** Compiles only with `true`, and only if the value has exactly this type. */
declare function is<Expected>(): <T>(value: T, isSame: Same<T, Expected>) => void;

interface Order {
  item: string;
}
declare const stock: pg.Pool;
declare function reserve(step: Step<Order>): Promise<number>;
const client = new Triumvir({ databases: { stock, orders: stock } });

export async function checked(): Promise<void> {
  const order = client
    .saga("order", { version: 1 })
    .typed<Order, { approved: boolean; pack: { box: number } }>()
    .step("reserve", reserve)
    .call("charge", async (call) => ({ payment: call.key, cents: call.input.item.length }), {
      undo(call) {
        is<{ payment: string; cents: number }>()(call.resultOf("charge"), true);
        is<[string, boolean]>()([call.stepKey, call.givenUp] as [typeof call.stepKey, typeof call.givenUp], true);
      },
    })
    .local("note", "stock", (_, db) => (is<pg.PoolClient>()(db, true), { at: new Date(), big: [1n] }), {
      undo: (step, db) => db.query("", [step.resultOf("note").at]),
    })
    .wait("approved", { within: 1, otherwise: null })
    .wait("untold")
    .elsewhere("pack")
    .call("nothing", () => {})
    .step("place", async (step) => {
      is<string>()(step.input.item, true);
      is<number>()(step.resultOf("reserve"), true);
      is<{ payment: string; cents: number }>()(step.resultOf("charge"), true);
      is<{ at: string; big: string[] }>()(step.resultOf("note"), true);
      is<boolean | null>()(step.resultOf("approved"), true);
      is<unknown>()(step.resultOf("untold"), true);
      is<{ box: number }>()(step.resultOf("pack"), true);
      is<null>()(step.resultOf("nothing"), true);
      is<number | undefined>()(step.resultOf("reserve", undefined), true);
      await step.at("orders", (db) => db.query(""));
      await client.saga("ship").start(1, null, { transaction: step });
      // @ts-expect-error: no step has this name.
      step.resultOf("chrage");
      // @ts-expect-error: nor with a default.
      step.resultOf("chrage", null);
      // @ts-expect-error: a step has no result of its own.
      step.resultOf("place");
      // @ts-expect-error: this step comes later.
      step.resultOf("last");
      // @ts-expect-error: the result has no such field.
      void step.resultOf("charge").paymnet;
      // @ts-expect-error: the input has no such field.
      void step.input.items;
    })
    // @ts-expect-error: a local step has one database.
    .local("last", "stock", (step) => step.at("orders", () => 1));
  // @ts-expect-error: this database is not registered.
  order.local("more", "other", () => 1);
  // @ts-expect-error: the input has another type.
  await order.start(1, { item: 7 });
  // @ts-expect-error: the input is missing.
  await order.start(1);
  const saga = await order.start(1, { item: "book" });
  await saga.signal("approved", true);
  await order.handle(1).signal("untold");
  // @ts-expect-error: no wait has this name.
  await saga.signal("aproved", true);
  // @ts-expect-error: this step is no wait.
  await saga.signal("charge");
  // @ts-expect-error: the signal has another type.
  await saga.signal("approved", "yes");
  const { results, state } = await saga.describe();
  is<number | undefined>()(results?.charge?.cents, true);
  if (state !== "terminated") await order.work({ worker: "shop-7", lease: 5000 });
}

export async function paths(): Promise<void> {
  const parcel = client
    .saga("parcel")
    .typed<{ weight: number }>()
    .call("send", (call) => call.heartbeat(call.input.weight));
  const archive = client.saga<SagaHistory>("archive").call("store", (call: CallAttempt<SagaHistory>) => call.end());
  type Given = { add: string; checkout: null; update: string[]; split: unknown; sent: number[]; wrong: number };
  const cart = client
    .saga("cart", { history: archive, atOnce: 2 })
    .typed<Order, Given>()
    .wait("change", { signals: ["add", "checkout"], otherwise: null })
    .step(
      "update",
      async (step) => {
        const [change, items] = [step.resultOf("change"), step.resultOf("update", [])];
        is<[number, Date]>()([step.visit, step.now] as [typeof step.visit, typeof step.now], true);
        step.goTo(change?.signal === "add" ? "change" : "split");
        // @ts-expect-error: no step has this name.
        step.goTo("chnage");
        // @ts-expect-error: in its first visit, it has no result.
        step.resultOf("update");
        // @ts-expect-error: only a call sends heartbeats.
        await step.heartbeat();
        return change?.signal === "add" ? [...items, change.value] : items;
      },
      // @ts-expect-error: a compensation cannot choose.
      { perSecond: 1, undo: (step) => step.end() },
    )
    .local("split", "stock", (step) => {
      step.startChild(parcel, 1, { weight: 2 });
      step.startChild("other", 1);
      // @ts-expect-error: the child's input has another type.
      step.startChild(parcel, 1, { weight: "2" });
      // @ts-expect-error: the child's input is missing.
      step.startChild(parcel, 1);
    })
    .join("sent", { otherwise: null })
    .join("untold")
    .call("close", (call) => {
      is<(number | null)[]>()(call.resultOf("sent"), true);
      is<unknown[]>()(call.resultOf("untold"), true);
      call.goTo("close");
    });
  // @ts-expect-error: the result is not the one that was promised.
  cart.call("wrong", () => "1");
  const saga = await cart.signalOrStart(1, "add", "book", { input: { item: "" }, id: "1" });
  // @ts-expect-error: the input is missing.
  await cart.signalOrStart(1, "add", "book");
  // @ts-expect-error: the signal has another type.
  await saga.signal("add", 1);
  // @ts-expect-error: this wait takes other signals.
  await saga.signal("change");
  is<void>()(await client.transact((transaction) => saga.signal("checkout", null, { transaction })), true);
  is<string>()((await saga.signal("add", "book", { id: "2" })).name, true);
  await cart.schedule("daily", "0 0 * * *", { input: { item: "" } });
  // @ts-expect-error: the input is missing.
  await cart.schedule("daily", "0 0 * * *", { zone: "UTC" });
}

/** No type tells these steps from misspelt ones, which is why the checks need `typed`. */
export async function of634e3262(hasGift: boolean): Promise<"done" | "undone"> {
  let order: Saga<Order> = new Triumvir().saga<Order>("order", { within: 1 }).step("reserve", reserve);
  order.wait("approved");
  if (hasGift) order = order.call("wrap", (call) => call.resultOf<string>("removed", "none").length);
  order.step("place", (step) => {
    const shelf: string = step.resultOf("reserve");
    return [shelf, step.resultOf<boolean>("approved")];
  });
  const chained = new Triumvir().saga("other").step("first", () => 1);
  chained.wait("approved");
  await (await chained.start(1)).signal("approved", 1);
  const mock: Call<null> = {
    saga: "",
    sagaKey: "",
    input: null,
    key: "",
    failures: 0,
    signal: AbortSignal.abort(),
    resultOf: <R,>() => 1 as R,
  };
  const saga: SagaHandle = await order.start(mock.key);
  const words: Record<SagaDescription["state"], number> = {
    starting: 0,
    running: 1,
    waiting: 2,
    undoing: 3,
    stuck: 4,
    done: 5,
    undone: 6,
    terminated: 7,
  };
  await saga.signal("approved", words[(await saga.describe()).state]);
  return saga.wait();
}
