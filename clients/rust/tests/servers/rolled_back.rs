//! The fixture `rolled_back`, for each library.

use std::time::Duration;

use anyhow::{Result, bail};
use triumvir::client::add;
use triumvir::testing::{TestServer, rolled_back, with_workers};
use triumvir::{Error, SagaState, Tx};

use crate::libraries::Library;
use crate::local::count_markers;
use crate::shop::{Shop, assert_mistake};

pub(crate) async fn a_test_sees_its_commits_and_leaves_nothing<L: Library>() -> Result<()> {
    let server = TestServer::start(&[("keys", "kv")]).await?;
    let mut shop = Shop::<L>::with_client(server.builder().build()?, 1).await?;
    let real = (shop.orders, shop.stock);
    shop.orders = rolled_back("orders", shop.pools[0].clone()).await?;
    shop.stock = rolled_back("stock", shop.pools[1].clone()).await?;
    fail_in_each_way(&shop).await;
    commit_in_each_way(&server, &shop).await?;
    fail_in_each_way(&shop).await;
    // The table's constraint refuses this unless the counter has the value.
    let demand = |n| format!("update {} set n = 1000 where n <> {n}", shop.table);
    let check = async |tx: Tx<'_>| {
        L::send(&tx, &shop.orders, &demand(11)).await?;
        L::send(&tx, &shop.stock, &demand(111)).await
    };
    shop.triumvir.transact(check).await?;
    let stray = shop
        .triumvir
        .transact(async |tx| L::send(&tx, &shop.stock, "COMMIT").await);
    assert!(stray.await.is_err());
    (shop.orders, shop.stock) = real;
    assert_eq!(shop.counters().await?, [0, 0]);
    assert_eq!(count_markers(&shop, "true").await?, 0);
    Ok(())
}

async fn commit_in_each_way<L: Library>(server: &TestServer, shop: &Shop<L>) -> Result<()> {
    let saga = shop
        .triumvir
        .saga::<()>(&shop.table)
        .step("both", async |tx, _| shop.add(&tx, 10).await)
        .local("one", &shop.stock, async |tx, _| {
            L::send(&tx, &shop.stock, &shop.addition(100)).await?;
            anyhow::ensure!(tx.attempt() > 1);
            Ok(())
        });
    let receive = || {
        shop.triumvir.transact(async |tx| {
            tx.once(&shop.orders, &shop.table, "1").await?;
            tx.start(&format!("{}/1", shop.table), &())?;
            shop.add(&tx, 1).await
        })
    };
    receive().await?;
    assert!(matches!(receive().await, Err(Error::AlreadyDone)));
    let hour = server.advance(Duration::from_secs(3600));
    with_workers([saga.work()], async { Ok(hour.await?) }).await?;
    assert_eq!(shop.saga("1").await?.state(), SagaState::Done);
    Ok(())
}

async fn fail_in_each_way<L: Library>(shop: &Shop<L>) {
    let fail = |how| {
        shop.triumvir.transact(move |tx| async move {
            shop.add(&tx, 2).await?;
            match how {
                "swallowed" => _ = shop.add(&tx, 5000).await,
                "refused" => tx.add("keys", add("n", -1).min(0))?,
                _ => bail!("the work fails"),
            }
            Ok(())
        })
    };
    assert_mistake(fail("swallowed").await, "a statement has failed");
    assert!(matches!(fail("refused").await, Err(Error::Refused(_))));
    assert!(matches!(fail("returned").await, Err(Error::Work(_))));
}
