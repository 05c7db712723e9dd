//! `transact` of the plain client, whose caller sends the statements.

use std::time::Duration;

use anyhow::Result;
use sqlx::PgPool;
use triumvir::client::Attempt;

use crate::libraries::Library as _;
use crate::shop::Shop;

async fn prepare(shop: &Shop<PgPool>, attempt: Attempt) -> Result<()> {
    let work = format!("BEGIN; {}; {}", shop.addition(1), attempt.prepare("orders"));
    shop.pools[0].send_alone(&work).await
}

#[tokio::test]
async fn a_drop_after_prepare_frees_the_rows() -> Result<()> {
    let (shop, prepared) = (Shop::open().await?, tokio::sync::Notify::new());
    let transaction = shop.triumvir.client().transact(async |attempt| {
        prepare(&shop, attempt).await?;
        prepared.notify_one();
        std::future::pending::<Result<()>>().await
    });
    tokio::select! {
        ended = transaction => panic!("{ended:?}"),
        () = prepared.notified() => {}
    }
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

#[tokio::test]
async fn work_may_outlast_the_timeout_of_a_request() -> Result<()> {
    let shop = Shop::open().await?;
    let transaction = shop.triumvir.client().transact(async |attempt| {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(11)).await;
        tokio::time::resume();
        prepare(&shop, attempt).await
    });
    transaction.await.unwrap();
    assert_eq!(shop.counters().await?, [1, 0]);
    Ok(())
}
