//! Transactions that block each other in two databases all commit within their patience.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use sqlx::{MySqlPool, PgPool};
use triumvir::Database;

use crate::libraries::Library;
use crate::pooler::Pooler;
use crate::shop::Shop;

/// Each caller sends `sql` to both databases, and half of them begin at each.
async fn cross<L: Library>(shop: &Shop<L>, callers: usize, sql: &str) -> Result<()> {
    let databases = [&shop.orders, &shop.stock];
    let call = async |caller: usize| {
        let ended = shop.triumvir.transact(async |tx| {
            L::send(&tx, databases[caller % 2], sql).await?;
            tokio::time::sleep(Duration::from_millis(200)).await;
            L::send(&tx, databases[1 - caller % 2], sql).await
        });
        ended.await
    };
    try_join_all((0..callers).map(call)).await?;
    Ok(())
}

async fn transfers_in_both_directions<L: Library>() -> Result<()> {
    let shop = Shop::<L>::with_connections(24).await?;
    cross(&shop, 24, &shop.addition(1)).await?;
    assert_eq!(shop.counters().await?, [24, 24]);
    Ok(())
}

#[tokio::test]
async fn transfers_in_both_directions_commit() -> Result<()> {
    transfers_in_both_directions::<PgPool>().await
}

#[tokio::test]
async fn transfers_in_both_directions_commit_with_mysql() -> Result<()> {
    transfers_in_both_directions::<MySqlPool>().await
}

#[tokio::test]
async fn eight_callers_share_three_connections_of_a_pooler() -> Result<()> {
    let (mut shop, pooler) = (Shop::<PgPool>::open().await?, Pooler::start(3)?);
    shop.orders = Database::new("orders", pooler.pool("orders")?);
    shop.stock = Database::new("stock", pooler.pool("stock")?);
    let insert = format!("insert into {} values (0, 0)", shop.table);
    // This is retried until the pooler listens.
    cross(&shop, 1, &insert).await?;
    cross(&shop, 8, &insert).await
}
