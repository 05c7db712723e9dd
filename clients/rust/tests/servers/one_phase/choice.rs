//! Which transactions skip the cluster, and that the contract holds for them.

use anyhow::{Result, bail, ensure};
use triumvir::testing::{TestServer, rolled_back, with_workers};
use triumvir::{Database, Error, SagaState};

use super::{ask, eventually};
use crate::libraries::{Library, is_mysql};
use crate::proxy::Proxy;
use crate::shop::{Shop, assert_mistake, cluster};

pub(crate) async fn one_phase_needs_no_cluster<L: Library>() -> Result<()> {
    let shop = Shop::<L>::offline().await?;
    let session = match is_mysql() {
        true => "select concat_ws(',', connection_id(), @@innodb_lock_wait_timeout, @@autocommit)",
        false => {
            "select concat_ws(',', pg_backend_pid(), current_setting('lock_timeout'), \
             current_setting('default_transaction_read_only'), current_setting('client_min_messages'))"
        }
    };
    let before = [
        ask(&shop.pools[0], session).await?,
        ask(&shop.pools[1], session).await?,
    ];
    let (report, mut reports) = tokio::sync::mpsc::unbounded_channel();
    let ended = shop.triumvir.transact(async |tx| {
        shop.take(&tx).await?;
        if !is_mysql() {
            L::send(&tx, &shop.orders, "select 1").await?;
        }
        let (report, logged) = (report.clone(), format!("{tx:?}"));
        tx.on_commit(async move { report.send(logged).unwrap() })?;
        tx.trace_parent("")?;
        Ok(tx)
    });
    shop.check_one_phase(ended.await?).await?;
    assert_eq!(
        (&*reports.try_recv()?, reports.is_empty()),
        ("Tx(..)", true)
    );
    let after = [
        ask(&shop.pools[0], session).await?,
        ask(&shop.pools[1], session).await?,
    ];
    assert_eq!(before, after);
    let ended = shop.triumvir.transact::<(), _>(async |tx| {
        shop.take(&tx).await?;
        bail!("the work fails")
    });
    assert!(matches!(ended.await, Err(Error::Work(_))));
    assert_eq!(shop.counters().await?, [0, 1]);
    Ok(())
}

pub(crate) async fn one_phase_is_not_chosen_if_the_cluster_is_needed<L: Library>() -> Result<()> {
    let shop = Shop::<L>::online().await?;
    let (saga, table) = (format!("{}/1", shop.table), &shop.table);
    let reasons = [
        "id", "first id", "part", "start", "signal", "writer", "lock",
    ];
    for reason in reasons {
        let ended = shop.triumvir.transact(async |tx| {
            shop.take(&tx).await?;
            match reason {
                "id" => _ = tx.id(),
                "first id" if tx.attempt() == 1 => bail!(Error::Conflict(tx.id().to_string())),
                "part" => tx.add("keys", triumvir::client::add(table, 1))?,
                "start" => tx.start(&saga, &())?,
                "signal" => tx.signal(&saga, "paid", &())?,
                "writer" => L::send(&tx, &shop.orders, &shop.addition(1)).await?,
                "lock" => {
                    // In MariaDB and MySQL, each branch counts as a writer.
                    let lock = if is_mysql() { "" } else { "for share" };
                    L::send(&tx, &shop.orders, &format!("select n from {table} {lock}")).await?;
                }
                _ => {}
            }
            Ok(tx)
        });
        let checked = async { shop.check_cluster(ended.await?).await };
        checked.await.map_err(|error| error.context(reason))?;
    }
    let ended = shop
        .triumvir
        .transact(async |tx| shop.take(&tx).await.map(|()| tx));
    shop.check_one_phase(ended.await?).await?;
    assert_eq!(shop.counters().await?, [1, 8]);
    Ok(())
}

pub(crate) async fn one_phase_is_for_no_step_and_no_client_without_it<L: Library>() -> Result<()> {
    let mut shop = Shop::<L>::online().await?;
    let (proxy, plain) = (
        shop.behind_proxy().await?,
        cluster().await.builder().build()?,
    );
    let id = plain.transact(async |tx| shop.take(&tx).await.map(|()| tx));
    assert!(plain.settle(&shop.stock, id.await?.id()).await?);
    assert!(
        !plain
            .settle(&shop.stock, triumvir::client::draw_txn())
            .await?
    );
    let saga = shop
        .triumvir
        .saga::<()>(&shop.table)
        .step("take", async |tx, _| shop.take(&tx).await);
    let done = async {
        saga.start("1", &()).await?;
        eventually(async || Ok(shop.saga("1").await?.state() == SagaState::Done)).await
    };
    with_workers([saga.work()], done).await?;
    assert!(!proxy.has_seen_table());
    assert_eq!(shop.counters().await?, [0, 2]);
    Ok(())
}

pub(crate) async fn one_phase_leaves_a_test_its_transaction<L: Library>() -> Result<()> {
    let server = TestServer::start(&[]).await?;
    let mut shop = Shop::<L>::with_client(server.builder().one_phase(true).build()?, 1).await?;
    let (real, proxy) = (shop.stock.clone(), Proxy::start().await?);
    shop.stock = rolled_back("stock", L::open(&proxy.url("stock"), 1).await?).await?;
    shop.triumvir
        .transact(async |tx| shop.take(&tx).await)
        .await?;
    // The table's constraint refuses this unless the counter is 1.
    let demand = format!("update {} set n = 1000 where n <> 1", shop.table);
    let check = shop
        .triumvir
        .transact(async |tx| L::send(&tx, &shop.stock, &demand).await);
    check.await?;
    assert!(!proxy.has_seen_table());
    shop.stock = real;
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

pub(crate) async fn one_phase_prepares_nothing_in_a_wrong_database<L: Library>() -> Result<()> {
    let shop = Shop::<L>::online().await?;
    let wrong = Database::new("orders", shop.pools[1].clone());
    for _ in 0..2 {
        let ended = shop.triumvir.transact(async |tx| {
            L::send(&tx, &wrong, &shop.addition(1)).await?;
            Ok(tx.id())
        });
        assert_mistake(ended.await, "Check the pool's URL");
    }
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

pub(crate) async fn one_phase_commits_nothing_after_a_mistake<L: Library>() -> Result<()> {
    let shop = Shop::<L>::offline().await?;
    // After its stray end, a second database in PostgreSQL has no writes, like a reader.
    let places = [&shop.stock, &shop.orders];
    for place in &places[..if is_mysql() { 1 } else { 2 }] {
        for stray in [&shop.addition(5000), "COMMIT", "ROLLBACK"] {
            let ended = shop.triumvir.transact(async |tx| {
                shop.take(&tx).await?;
                L::send(&tx, place, &shop.addition(1)).await?;
                let _ = L::send(&tx, place, stray).await;
                Ok(())
            });
            match (is_mysql(), stray) {
                (false, "COMMIT" | "ROLLBACK") => {
                    assert!(matches!(ended.await, Err(Error::Leaked(_))));
                }
                _ => assert_mistake(ended.await, "a statement has failed"),
            }
            assert_eq!(shop.counters().await?, [0, 0]);
        }
    }
    Ok(())
}

pub(crate) async fn one_phase_handles_a_message_once<L: Library>() -> Result<()> {
    let mut shop = Shop::<L>::offline().await?;
    let proxy = shop.behind_proxy().await?;
    let receive = || {
        shop.triumvir.transact(async |tx| {
            tx.once(&shop.stock, &shop.table, "1").await?;
            shop.take(&tx).await
        })
    };
    receive().await?;
    // The duplicate is confirmed by a write.
    let (trap, mut duplicate) = (proxy.trap(), Box::pin(receive()));
    tokio::select! {
        ended = &mut duplicate => bail!("{ended:?}"),
        held = trap => held?.deliver().await?,
    }
    ensure!(matches!(duplicate.await, Err(Error::AlreadyDone)));
    assert_eq!(shop.counters().await?, [0, 1]);
    Ok(())
}
