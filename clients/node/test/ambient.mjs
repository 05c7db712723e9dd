// A distributed transaction runs inside an ordinary one, which a library may keep in its own context.

import "reflect-metadata";
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { TransactionHost } from "@nestjs-cls/transactional";
import { TransactionalAdapterTypeOrm } from "@nestjs-cls/transactional-adapter-typeorm";
import cls from "cls-hooked";
import { Sequelize } from "sequelize";
import { EntityManager, Repository } from "typeorm";
import ambient from "typeorm-transactional";
import { guarded, LIBRARIES } from "./libraries.mjs";
import { assertRows, client, ignore, isMysql, mistake, nextNumber, OutOfStock, raise } from "./shop.mjs";
import { plain, registered, withRegistered } from "./stacks.mjs";

const ALONE = mistake(/would commit by itself/);

/** Runs `work` in the library's own transaction. */
async function ordinary(stack, name, work) {
  const { orders } = stack.databases;
  if (name === "Sequelize") return orders.transaction(work);
  if (!stack.isPlain) return stack.library.transaction(orders, work);
  const connection = await (isMysql ? orders.getConnection() : orders.connect());
  await stack.library.transaction(connection, work).finally(() => connection.release());
}

withRegistered("inside an ordinary transaction", (stack, name) => {
  test("a write through that one fails the transaction, even if its error is swallowed", async () => {
    const n = nextNumber();
    await ordinary(stack, name, async (outer) => {
      const stray = async () => stack.library.write(outer, n);
      const work = (t) => stack.write(t, "stock", n).then(() => stray().catch(ignore));
      await assert.rejects(stack.client.transact(work), ALONE);
      await stack.library.write(outer, n + 1);
    });
    await assertRows(n, [n + 1], []);
  });

  test("handles and independent work go on as usual", async () => {
    const n = nextNumber();
    await ordinary(stack, name, (outer) =>
      stack.client.transact(async (t) => {
        await stack.write(t, "orders", n);
        await stack.client.independent(() => stack.library.write(outer, n + 1));
        // The guards of these two see no text.
        if (name !== "Prisma" && name !== "Kysely") await stack.run(outer, "select 1");
      }),
    );
    await assertRows(n, [n, n + 1], []);
  });
});

/** Below `around`, a block does `write`, and then the caller fails. */
async function placed(triumvir, around, write, error = OutOfStock) {
  const n = nextNumber();
  const work = (t) => plain.write(t, "stock", n).then(() => t.at("orders", (handle) => write(handle, n)));
  await assert.rejects(
    around(() => triumvir.transact(work).then(() => raise())),
    error,
  );
  await assertRows(n, error === OutOfStock ? [n] : []);
}

const clientOf = (orders) => client({ databases: { orders, stock: plain.databases.stock } });

describe("typeorm-transactional", () => {
  const [{ getRepository }, { extend }] = [EntityManager.prototype, Repository.prototype];
  let orders, injected;
  before(async () => {
    ambient.initializeTransactionalContext({ storageDriver: "ASYNC_LOCAL_STORAGE" });
    orders = guarded(ambient.addTransactionalDataSource(await LIBRARIES.TypeORM.open("orders")));
    injected = orders.getRepository("t");
  });
  after(() => {
    ambient.deleteDataSourceByName("default");
    delete Object.assign(Repository.prototype, { extend }).manager;
    Object.assign(EntityManager.prototype, { getRepository });
    return orders.destroy();
  });

  test("the repositories of a handle stay in the distributed transaction", async () => {
    for (const write of [
      (manager, n) => manager.getRepository("t").save({ n }),
      (manager, n) => manager.getTreeRepository("t").insert({ n }),
      (manager, n) => manager.getRepository("t").extend({}).extend({}).save({ n }),
      (manager, n) => manager.withRepository(injected).save({ n }),
      (manager, n) => manager.transaction((inner) => inner.getRepository("t").save({ n })),
    ]) {
      await placed(clientOf(orders), ambient.runInTransaction, write);
    }
  });

  test("other repositories are refused, and so is its transaction inside a block", async () => {
    const save = (_, n) => injected.save({ n });
    await placed(clientOf(orders), ambient.runInTransaction, save, ALONE);
    const inside = (_, n) => ambient.runInTransaction(() => save(_, n));
    await placed(clientOf(orders), (work) => work(), inside, ALONE);
  });
});

test("@nestjs-cls/transactional: a handle commits, and the host's transaction is refused", async () => {
  const { orders } = registered.TypeORM.databases;
  const host = new TransactionHost(new TransactionalAdapterTypeOrm({}).optionsFactory(orders));
  const [around, { write }] = [(work) => host.withTransaction(work), LIBRARIES.TypeORM];
  await placed(clientOf(orders), around, write);
  await placed(clientOf(orders), around, (_, n) => write(host.tx, n), ALONE);
  const inside = (_, n) => around(() => write(host.tx, n));
  await placed(clientOf(orders), (work) => work(), inside, ALONE);
});

test("Sequelize's CLS: a handle commits, and the namespace's transaction is refused", async (test) => {
  const { orders } = registered.Sequelize.databases;
  Sequelize.useCLS(cls.getNamespace("ambient") ?? cls.createNamespace("ambient"));
  test.after(() => delete Sequelize._cls);
  const around = (work) => orders.transaction(work);
  await placed(clientOf(orders), around, LIBRARIES.Sequelize.write);
  await placed(clientOf(orders), around, (_, n) => orders.models.t.create({ n }), ALONE);
});
