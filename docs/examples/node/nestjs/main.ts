// A NestJS application with TypeORM. `POST /orders` changes the databases `orders` and `stock`, or neither.

import "reflect-metadata";
import { Body, ConflictException, Controller, Injectable, Module, Post } from "@nestjs/common";
import type { BeforeApplicationShutdown, OnApplicationBootstrap } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { InjectDataSource, TypeOrmModule } from "@nestjs/typeorm";
import { guarded, type Transaction, Triumvir } from "triumvir";
import { Column, DataSource, Entity, MoreThan, PrimaryColumn } from "typeorm";

@Entity("placed_orders")
class Order {
  @PrimaryColumn("int") number!: number;
  @Column("text") item!: string;
}

@Entity("items")
class Item {
  @PrimaryColumn("text") name!: string;
  @Column("int") in_stock!: number;
}

type Databases = { orders: DataSource; stock: DataSource };

@Injectable()
class Client extends Triumvir<Databases> {
  constructor(@InjectDataSource("orders") orders: DataSource, @InjectDataSource("stock") stock: DataSource) {
    super({ databases: { orders: guarded(orders), stock: guarded(stock) } });
  }
}

@Injectable()
class Shipping implements OnApplicationBootstrap, BeforeApplicationShutdown {
  readonly saga;
  private readonly stop = new AbortController();
  private worker?: Promise<void>;

  constructor(client: Client) {
    this.saga = client.saga<string>("shipping").call("ship", (call) => console.log(`shipping a ${call.input}`));
  }

  onApplicationBootstrap() {
    this.worker = this.saga.work({ signal: this.stop.signal });
  }

  async beforeApplicationShutdown() {
    this.stop.abort();
    await this.worker;
  }
}

@Injectable()
class Stock {
  async take(t: Transaction<Databases>, name: string) {
    const { affected } = await t.at("stock", (manager) =>
      manager.getRepository(Item).decrement({ name, in_stock: MoreThan(0) }, "in_stock", 1),
    );
    if (!affected) throw new ConflictException("sold out");
  }
}

@Controller("orders")
class Orders {
  constructor(
    private readonly client: Client,
    private readonly stock: Stock,
    private readonly shipping: Shipping,
  ) {}

  @Post()
  place(@Body("number") number: number, @Body("item") item: string) {
    return this.client.transact(async (t) => {
      await t.at("orders", (manager) => manager.getRepository(Order).insert({ number, item }));
      await this.stock.take(t, item);
      await this.shipping.saga.start(number, item, { transaction: t });
      return { number };
    });
  }
}

@Module({
  imports: [
    TypeOrmModule.forRoot({ name: "orders", type: "postgres", database: "orders", entities: [Order] }),
    TypeOrmModule.forRoot({ name: "stock", type: "postgres", database: "stock", entities: [Item] }),
  ],
  controllers: [Orders],
  providers: [Client, Shipping, Stock],
})
class Shop {}

const app = await NestFactory.create(Shop);
await app.enableShutdownHooks().listen(process.env.PORT ?? 3000, "127.0.0.1");
console.log(`listening at ${await app.getUrl()}`);
