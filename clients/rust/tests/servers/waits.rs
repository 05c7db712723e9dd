//! Transactions that block each other in two databases all commit within their patience.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use sqlx::{MySqlPool, PgPool};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use triumvir::testing::with_workers;
use triumvir::{Database, SagaState, Tx};

use crate::libraries::Library;
use crate::pooler::Pooler;
use crate::shop::Shop;

/// The cluster has one queue of turns for these databases. On a slow machine, the transfers of all tests together take longer
/// than their patience even without any collision.
static QUEUE: Mutex<()> = Mutex::const_new(());

/// Sends `sql` to both databases. Half of the callers begin at each.
async fn transfer<L: Library>(shop: &Shop<L>, tx: Tx<'_>, caller: usize, sql: &str) -> Result<()> {
    let databases = [&shop.orders, &shop.stock];
    L::send(&tx, databases[caller % 2], sql).await?;
    sleep(Duration::from_millis(200)).await;
    L::send(&tx, databases[1 - caller % 2], sql).await
}

async fn cross<L: Library>(shop: &Shop<L>, callers: usize, sql: &str) -> Result<()> {
    let call = |caller| {
        shop.triumvir
            .transact(move |tx| transfer(shop, tx, caller, sql))
    };
    try_join_all((0..callers).map(call)).await?;
    Ok(())
}

#[tokio::test]
async fn transfers_that_keep_coming_after_a_deadlock_commit() -> Result<()> {
    let _queue = QUEUE.lock().await;
    let shop = Shop::<PgPool>::with_connections(24).await?;
    let sql = shop.addition(1);
    let call = async |caller: usize| {
        sleep(Duration::from_millis(500) * caller.saturating_sub(3) as u32).await;
        shop.triumvir
            .transact(|tx| transfer(&shop, tx, caller, &sql))
            .await
    };
    try_join_all((0..130).map(call)).await?;
    assert_eq!(shop.counters().await?, [130, 130]);
    Ok(())
}

#[tokio::test]
async fn transfers_in_both_directions_commit_as_steps() -> Result<()> {
    let _queue = QUEUE.lock().await;
    let shop = Shop::<PgPool>::with_connections(24).await?;
    let sql = shop.addition(1);
    let saga = shop
        .triumvir
        .saga::<usize>(&shop.table)
        .step("transfer", |tx, step| transfer(&shop, tx, step.input, &sql));
    for caller in 0..24 {
        saga.start(&caller.to_string(), &caller).await?;
    }
    let all_done = with_workers((0..24).map(|_| saga.work()), async {
        for caller in 0..24 {
            while shop.saga(&caller.to_string()).await?.state() != SagaState::Done {
                sleep(Duration::from_millis(100)).await;
            }
        }
        Ok(())
    });
    timeout(Duration::from_secs(90), all_done).await??;
    assert_eq!(shop.counters().await?, [24, 24]);
    Ok(())
}

async fn transfers_in_both_directions<L: Library>() -> Result<()> {
    let _queue = QUEUE.lock().await;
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
    let _queue = QUEUE.lock().await;
    let (mut shop, pooler) = (Shop::<PgPool>::open().await?, Pooler::start(3)?);
    shop.orders = Database::new("orders", pooler.pool("orders")?);
    shop.stock = Database::new("stock", pooler.pool("stock")?);
    let insert = format!("insert into {} values (0, 0)", shop.table);
    // This is retried until the pooler listens.
    cross(&shop, 1, &insert).await?;
    cross(&shop, 8, &insert).await
}
