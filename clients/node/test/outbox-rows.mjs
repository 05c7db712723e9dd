// The tests of the outbox write these three rows.

import { outbox } from "triumvir";

const HOSTILE = "'); drop table t; -- \\' \" ? ?? $1 $$ :x @y %s <é> 😀 \0";
const TEXT = JSON.stringify(HOSTILE);
const INPUT = ["18446744073709551616", HOSTILE];
export const THREE = [
  ["events", `{"publish":[{"to":"orders","key":"4'2","data":${TEXT}},{"to":"raw","base64":"AP8="}]}`],
  ["saga.order", `{"start":{"key":"a/'b","input":${JSON.stringify(INPUT)}}}`],
  ["saga.order", `{"signal":{"key":"a/'b","name":"paid","value":null}}`],
];

export async function writeThree(db) {
  const own = outbox(db);
  await own.publish("events", { to: "orders", key: "4'2", data: HOSTILE }, { to: "raw", data: Buffer.from([0, 255]) });
  await own.start("order", "a/'b", [2n ** 64n, HOSTILE]);
  await own.signal("order", "a/'b", "paid");
}
