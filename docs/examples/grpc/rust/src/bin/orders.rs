//! Takes orders. Each is one transaction over this service's database and the inventory's service.

use serde_json::json;
use sqlx::PgPool;
use tonic::{Request, Response, Status};
use triumvir::{Database, Error, Triumvir, request};

mod shop {
    tonic::include_proto!("shop");
}
use shop::orders_server::{Orders, OrdersServer};
use shop::{Order, Placed};

const TABLE: &str =
    "CREATE TABLE IF NOT EXISTS orders (number bigserial PRIMARY KEY, item text, quantity integer)";
const INSERT: &str = "INSERT INTO orders (item, quantity) VALUES ($1, $2) RETURNING number";

struct Shop {
    triumvir: Triumvir,
    orders: Database<PgPool>,
}

#[tonic::async_trait]
impl Orders for Shop {
    async fn place(&self, call: Request<Order>) -> Result<Response<Placed>, Status> {
        let Order { item, quantity } = call.into_inner();
        let placed = self.triumvir.transact(async |tx| {
            let insert = sqlx::query_scalar(INSERT).bind(&item).bind(quantity);
            let number: i64 = insert.fetch_one(&mut *tx.at(&self.orders).await?).await?;
            let wanted = json!({"order": number.to_string(), "item": item, "quantity": quantity});
            tx.add("inventory", request(wanted))?;
            Ok(Placed { number })
        });
        placed
            .await
            .map(Response::new)
            .map_err(|error| match error {
                Error::Unknown { .. } => Status::unknown(error.to_string()),
                _ if error.word() == Some("sold-out") => Status::failed_precondition("sold out"),
                _ => Status::aborted(error.to_string()),
            })
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let pool = PgPool::connect(&std::env::var("ORDERS_URL")?).await?;
    sqlx::query(TABLE).execute(&pool).await?;
    let service = OrdersServer::new(Shop {
        triumvir: Triumvir::from_env()?,
        orders: Database::new("orders", pool),
    });
    let address = std::env::var("ORDERS_ADDRESS")?.parse()?;
    Ok(tonic::transport::Server::builder()
        .serve(address, service)
        .await?)
}
