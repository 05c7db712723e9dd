//! The holder of a PostgreSQL database is lost at every step of a branch.

use anyhow::ensure;
use triumvir_client::draw_txn;
use triumvir_tests::{Setup, Shop, stock};

/// Proves: a standby finishes what the holder has voted on.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_takes_over() -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .journal("orders", "database")
        .journal("stock", "database");
    let point = "participant::before-commit=return(kill)";
    let mut shop = Shop::open_with(setup.failpoints(stock(), point)).await?;
    shop.system.start_standby("stock", 2).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_killed(&stock()).await?;
    asked.await??;
    shop.wait_nothing_prepared().await?;
    let rows = shop
        .server
        .psql("orders", &["select at from triumvir_journal"])
        .await?;
    ensure!(rows.contains(",stock,"), "{rows}");
    shop.check(txn, true).await
}
