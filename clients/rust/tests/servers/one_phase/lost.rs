//! The connection breaks during a commit in one phase.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::sync::Semaphore;
use triumvir::{Database, Error};

use super::{ask, eventually, key_of_age, without_cluster};
use crate::libraries::{Library, is_mysql};
use crate::logs;
use crate::proxy::Held;
use crate::shop::Shop;

/// `fault` gets the first commit. Checks that the work and its hook take effect once, and that the table tells the truth.
async fn commit_despite<L: Library>(
    attempts: u32,
    fault: impl AsyncFnOnce(&Shop<L>, Held) -> Result<()>,
) -> Result<()> {
    let mut shop = Shop::<L>::offline().await?;
    let (trap, hooks) = (
        shop.behind_proxy().await?.trap(),
        Arc::new(Semaphore::new(0)),
    );
    let transaction = shop.triumvir.transact(async |tx| {
        shop.take(&tx).await?;
        let hooks = hooks.clone();
        tx.on_commit(async move { hooks.add_permits(1) })?;
        Ok(tx.attempt())
    });
    let faulty = async {
        let held = trap.await?;
        let key = held.key;
        fault(&shop, held).await.map(|()| key)
    };
    let (made, key) = tokio::try_join!(async { Ok(transaction.await?) }, faulty)?;
    // While a held session has the row, further attempts may reach their lock timeout.
    assert_eq!((made.min(2), hooks.available_permits()), (attempts, 1));
    let outcome = if attempts == 1 {
        "committed"
    } else {
        "aborted"
    };
    assert_eq!(shop.row(key).await?.as_deref(), Some(outcome));
    assert_eq!(shop.counters().await?, [0, 1]);
    Ok(())
}

pub(crate) async fn one_phase_returns_after_a_lost_answer<L: Library>() -> Result<()> {
    commit_despite::<L>(1, async |_, held| held.deliver().await).await
}

pub(crate) async fn one_phase_retries_after_a_lost_commit<L: Library>() -> Result<()> {
    commit_despite::<L>(2, async |_, _| Ok(())).await
}

pub(crate) async fn one_phase_keeps_a_late_commit_out<L: Library>() -> Result<()> {
    commit_despite::<L>(2, async |shop, mut held| {
        held.cut_client();
        eventually(async || Ok(shop.row(held.key).await?.is_some())).await?;
        held.deliver().await
    })
    .await
}

pub(crate) async fn one_phase_waits_for_an_open_marker<L: Library>() -> Result<()> {
    commit_despite::<L>(1, async |shop, mut held| {
        held.deliver_marker().await?;
        held.cut_client();
        let sessions = match is_mysql() {
            true => "information_schema.processlist where id <> connection_id() and info",
            false => "pg_stat_activity where wait_event_type = 'Lock' and query",
        };
        let tombstone = format!(
            "select concat('waits') from {sessions} like '%{}%'",
            held.key
        );
        eventually(async || Ok(ask(&shop.auditors[1], &tombstone).await?.is_some())).await?;
        held.deliver().await
    })
    .await
}

pub(crate) async fn one_phase_is_settled_later_by_another_client<L: Library>() -> Result<()> {
    tokio::try_join!(settle_later::<L>(true), settle_later::<L>(false)).map(drop)
}

async fn settle_later<L: Library>(is_committed: bool) -> Result<()> {
    let mut shop = Shop::<L>::offline().await?;
    let proxy = shop.behind_proxy().await?;
    // The first use of the database has the whole patience.
    shop.triumvir
        .transact(async |tx| shop.take(&tx).await)
        .await?;
    let hasty = without_cluster().one_phase(true);
    let (hasty, trap) = (
        hasty.patience(Duration::from_secs(4)).build()?,
        proxy.trap(),
    );
    let hooks = Arc::new(Semaphore::new(0));
    let transaction = hasty.transact(async |tx| {
        let hooks = hooks.clone();
        tx.on_commit(async move { hooks.add_permits(1) })?;
        shop.take(&tx).await
    });
    let outage = async {
        let held = tokio::time::timeout(Duration::from_secs(60), trap).await??;
        let key = held.key;
        proxy.set_down(true);
        if is_committed {
            held.deliver().await?;
        }
        anyhow::Ok(key)
    };
    let (ended, key) = tokio::join!(transaction, outage);
    let Err(error @ Error::Unknown { txn, .. }) = &ended else {
        bail!("{ended:?}")
    };
    let (text, key) = (error.to_string(), key?);
    assert!(
        text.contains("database stock") && text.contains("triumvir.settle"),
        "{text}"
    );
    assert_eq!((*txn, hooks.available_permits()), (key, 0));
    let (other, stock) = (
        without_cluster().build()?,
        Database::new("stock", shop.pools[1].clone()),
    );
    let elsewhere = other.settle(&shop.orders, key).await.unwrap_err();
    let refusal = "no one-phase commit of the database orders";
    assert!(elsewhere.to_string().contains(refusal), "{elsewhere}");
    for _ in 0..2 {
        assert_eq!(other.settle(&stock, key).await?, is_committed);
    }
    assert_eq!(shop.counters().await?, [0, 1 + i32::from(is_committed)]);
    Ok(())
}

pub(crate) async fn one_phase_calls_no_expired_key_aborted<L: Library>() -> Result<()> {
    let (shop, key) = (Shop::<L>::offline().await?, key_of_age(70)?);
    shop.triumvir
        .transact(async |tx| shop.take(&tx).await)
        .await?;
    let error = shop.triumvir.settle(&shop.stock, key).await.unwrap_err();
    assert!(
        matches!(error, Error::Unknown { .. }) && error.to_string().contains("expired"),
        "{error}"
    );
    assert_eq!(shop.row(key).await?, None);
    let marker = format!("insert into triumvir_commit values ('{key}', false)");
    shop.auditors[1].send_alone(&marker).await?;
    assert!(shop.triumvir.settle(&shop.stock, key).await?);
    Ok(())
}

pub(crate) async fn one_phase_goes_on_after_a_drop_and_logs_its_key<L: Library>() -> Result<()> {
    logs::record();
    let mut shop = Shop::<L>::offline().await?;
    let (trap, hooks) = (
        shop.behind_proxy().await?.trap(),
        Arc::new(Semaphore::new(0)),
    );
    let transaction = shop.triumvir.transact(async |tx| {
        let hooks = hooks.clone();
        tx.on_commit(async move { hooks.add_permits(1) })?;
        shop.take(&tx).await
    });
    let held = tokio::select! {
        ended = transaction => bail!("{ended:?}"),
        held = trap => held?,
    };
    let key = held.key.to_string();
    held.deliver().await?;
    let logged = || logs::lines_with("has committed after its future was dropped");
    eventually(async || Ok(!logged().is_empty())).await?;
    assert!(logged()[0].contains(&key), "{:?}", logged());
    assert_eq!(hooks.available_permits(), 1);
    assert_eq!(shop.counters().await?, [0, 1]);
    Ok(())
}
