//! docs/use/carried-votes.md. With MariaDB, the other tests take that way, too, once the cluster makes its offers.

use std::time::Duration;

use anyhow::{Result, bail};
use triumvir::client::{TransactionDescription, put};
use triumvir::driver::Session as _;
use triumvir::{Triumvir, Tx};

use crate::libraries::{Library, is_mysql};
use crate::shop::Shop;

/// Commits `work` until its description is as `wanted`, and returns how often.
async fn commit_until(
    triumvir: &Triumvir,
    work: impl AsyncFn(&Tx<'_>) -> Result<()>,
    wanted: impl Fn(&TransactionDescription) -> bool,
) -> Result<i32> {
    let mut last = None;
    for count in 1..300 {
        let txn = triumvir
            .transact(async |tx| work(&tx).await.map(|()| tx.id()))
            .await?;
        if wanted(last.insert(triumvir.client().describe(txn).await?)) {
            return Ok(count);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    bail!("{last:?}")
}

/// What a session in MariaDB must get back: also its number, because the usual way closes it.
async fn state<L: Library>(pool: &L) -> Result<Option<String>> {
    let query =
        "select concat_ws(' ', connection_id(), @@wait_timeout, @@innodb_lock_wait_timeout)";
    let mut session = Box::new(pool.begin("BEGIN").await?);
    let state = session.query(query).await?;
    session.end("ROLLBACK").await?;
    Ok(state)
}

pub(crate) async fn votes_are_carried_unless_there_is_a_part<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let add = async |tx: &Tx<'_>| shop.add(tx, 1).await;
    let mut commits = 0;
    if is_mysql() {
        let is_fast =
            |it: &TransactionDescription| it.carried || it.not_carried.contains("in MySQL");
        // On a busy machine, an adapter may take a branch over.
        loop {
            let before = state(&shop.pools[0]).await?;
            commits += commit_until(&shop.triumvir, add, is_fast).await?;
            if state(&shop.pools[0]).await? == before {
                break;
            }
            anyhow::ensure!(commits < 300, "the session has changed from {before:?}");
        }
    } else {
        let says_why =
            |it: &TransactionDescription| !it.carried && it.not_carried.contains("only in MariaDB");
        commits += commit_until(&shop.triumvir, add, says_why).await?;
    }
    let with_part = async |tx: &Tx<'_>| {
        shop.add(tx, 1).await?;
        Ok(tx.add("keys", put(shop.table.clone(), 1))?)
    };
    commits += commit_until(&shop.triumvir, with_part, |it| {
        !it.carried && it.not_carried.contains("has a part")
    })
    .await?;
    assert_eq!(shop.counters().await?, [commits; 2]);
    Ok(())
}
