import assert from "node:assert/strict";
import { test } from "node:test";
import { AlreadyDone, Unknown } from "triumvir";
import { fakeFor, ignore, newClient } from "../helpers.mjs";

const triumvir = newClient();

test("the fake has mocks, join, once and the starts of sagas", async (test) => {
  const [fake, mock] = [fakeFor(test), {}];
  const service = (t) => triumvir.join(t.id).at("stock", mock, (db) => assert.equal(db, mock), { once: ["packer", 1] });
  const work = (t) => (
    t.add("stock", { prepared: true }),
    service(t).then(() => triumvir.saga("order").start(1, "book"))
  );
  await assert.rejects(triumvir.transact(service), /prepared: true/);
  fake.fail("answer", new Unknown("no answer"));
  const { id } = await triumvir.transact(work).then(ignore, (error) => error);
  assert.equal(await triumvir.abort(id), "committed");
  await assert.rejects(triumvir.transact(work), AlreadyDone);
  assert.deepEqual([...fake.started], [["order/1", "book"]]);
});

test("the fake shows parts as the cluster gets them, and refuses malformed ones", async (test) => {
  const fake = fakeFor(test);
  await triumvir.transact((t) => {
    const message = { to: "a", data: Buffer.from([255]), key: Buffer.from("k"), headers: { h: Buffer.from([0]) } };
    t.add("events", { publish: [message] });
    t.add("events", { publish: [Object.assign(message, { data: 2n ** 64n, key: undefined, headers: undefined })] });
  });
  assert.deepEqual(fake.committed[0].parts.events.publish, [
    { to: "a", base64: "/w==", key: "k", headers: { h: { hex: "00" } } },
    { to: "a", data: "18446744073709551616" },
  ]);
  for (const part of [
    { pubish: [] },
    { publish: [{ to: "a" }] },
    { publish: [{ to: "a", data: 1, key: 2 }] },
    { sql: "a" },
  ]) {
    await assert.rejects(
      triumvir.transact((t) => t.add("events", part)),
      { name: "Refused", word: "malformed" },
    );
  }
});
