//! A deployment of three processes: each replica runs a copy of each database's adapter.

use anyhow::ensure;
use triumvir_client::draw_txn;
use triumvir_tests::{PARTICIPANTS, Setup, Shop};

/// Proves: commits go on without the replica that was the holder.
#[tokio::test(flavor = "multi_thread")]
async fn the_machine_with_the_leader_and_all_holders_is_lost() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().hosted(&PARTICIPANTS)).await?;
    let holder = shop.system.cluster.wait_holder("orders").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.system.cluster.kill(&holder).await?;
    shop.commit(txn).await?;
    shop.wait_nothing_prepared().await?;
    ensure!(shop.system.cluster.wait_holder("orders").await? != holder);
    shop.check(txn, true).await
}
