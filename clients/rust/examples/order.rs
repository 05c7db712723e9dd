//! Places an order in one database, and takes its item from the stock in another.

use sqlx::{PgPool, query, query_scalar};
use triumvir::{Database, Triumvir};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let triumvir = Triumvir::from_env()?;
    let orders = Database::new("orders", PgPool::connect("postgres:///orders").await?);
    let stock = Database::new("stock", PgPool::connect("postgres:///stock").await?);

    let order = triumvir.transact(async |tx| {
        let place = query_scalar("INSERT INTO placed_orders VALUES (7, 'book') RETURNING number");
        let number: i32 = place.fetch_one(&mut *tx.at(&orders).await?).await?;
        let take = query("UPDATE items SET in_stock = in_stock - 1 WHERE name = 'book'");
        take.execute(&mut *tx.at(&stock).await?).await?;
        Ok(number)
    });
    println!("order {} is placed", order.await?);
    Ok(())
}
