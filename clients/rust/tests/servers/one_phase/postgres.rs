//! What only PostgreSQL has, or does not depend on the server.

use std::time::Duration;

use anyhow::{Result, bail};
use sqlx::{Connection as _, PgPool};
use triumvir::{Database, Error, Isolation, OutboxRow};

use super::{ask, eventually, key_of_age};
use crate::libraries::{Library as _, url};
use crate::shop::{Shop, assert_mistake};

#[tokio::test]
async fn a_reader_keeps_its_locks_until_the_writer_has_committed() -> Result<()> {
    let mut shop = Shop::<PgPool>::offline().await?;
    let (trap, lock) = (shop.behind_proxy().await?.trap(), rand::random::<u32>());
    let mut listener = sqlx::postgres::PgListener::connect(&url("orders")).await?;
    listener.listen(&shop.table).await?;
    let read = format!(
        "select pg_advisory_xact_lock({lock}); notify {}",
        shop.table
    );
    let mut transaction = Box::pin(shop.triumvir.transact(async |tx| {
        PgPool::send(&tx, &shop.orders, &read).await?;
        shop.take(&tx).await
    }));
    let held = tokio::select! {
        ended = &mut transaction => bail!("{ended:?}"),
        held = trap => held?,
    };
    let is_free = format!("select 'yes' where pg_try_advisory_xact_lock({lock})");
    assert_eq!(ask(&shop.auditors[0], &is_free).await?, None);
    held.deliver().await?;
    transaction.await?;
    // Only a commit sends it.
    tokio::time::timeout(Duration::from_secs(60), listener.recv()).await??;
    assert_eq!(shop.counters().await?, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn reading_needs_neither_the_cluster_nor_the_table() -> Result<()> {
    let shop = Shop::<PgPool>::offline().await?;
    let grant = format!("grant select on {} to narrow", shop.table);
    shop.auditors[0].send_alone(&grant).await?;
    let narrow = PgPool::open(&url("orders").replace("//app@", "//narrow@"), 1).await?;
    let frozen = PgPool::open(&url("orders"), 1).await?;
    frozen
        .send_alone("set default_transaction_read_only = on")
        .await?;
    for (pool, first) in [
        (&narrow, ""),
        (&frozen, ""),
        (&shop.pools[0], "set transaction read only;"),
    ] {
        let orders = Database::new("orders", pool.clone());
        let read = format!("{first} select n from {}", shop.table);
        for writes in [false, true] {
            let ended = shop.triumvir.transact(async |tx| {
                PgPool::send(&tx, &orders, &read).await?;
                if writes { shop.take(&tx).await } else { Ok(()) }
            });
            ended.await?;
        }
    }
    assert_eq!(shop.counters().await?, [0, 3]);
    Ok(())
}

#[tokio::test]
async fn a_serializable_reader_and_a_writer_that_cannot_insert_need_the_cluster() -> Result<()> {
    let shop = Shop::<PgPool>::online().await?;
    let strict = shop.orders.isolation(Isolation::Serializable);
    for (place, sql) in [
        (&strict, "select 1"),
        (&shop.stock, "set transaction read only"),
        (&shop.stock, "set local role narrow"),
    ] {
        let ended = shop.triumvir.transact(async |tx| {
            shop.take(&tx).await?;
            PgPool::send(&tx, place, sql).await.map(|()| tx)
        });
        shop.check_cluster(ended.await?).await?;
    }
    assert_eq!(shop.counters().await?, [0, 3]);
    Ok(())
}

#[tokio::test]
async fn the_late_table_lock_of_a_reader_is_refused() -> Result<()> {
    let shop = Shop::<PgPool>::offline().await?;
    let strict = shop.orders.isolation(Isolation::RepeatableRead);
    let lock = format!("lock table {} in share mode", shop.table);
    let ended = shop.triumvir.transact(async |tx| {
        PgPool::send(&tx, &strict, &lock).await?;
        shop.take(&tx).await
    });
    assert_mistake(ended.await, "LOCK TABLE");
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

#[tokio::test]
async fn a_deferred_constraint_fails_with_the_error_of_the_driver() -> Result<()> {
    let shop = Shop::<PgPool>::offline().await?;
    let table = &shop.table;
    let unique = format!("alter table {table} add unique (n) initially deferred");
    shop.auditors[1].send_alone(&unique).await?;
    let twin = format!("insert into {table} values (1)");
    let ended = shop.triumvir.transact(async |tx| {
        shop.take(&tx).await?;
        PgPool::send(&tx, &shop.stock, &twin).await
    });
    let error = ended.await.unwrap_err().downcast::<sqlx::Error>()?;
    assert!(error.as_database_error().unwrap().is_unique_violation());
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

#[tokio::test]
async fn an_id_from_a_wrong_clock_does_not_reach_the_cluster() -> Result<()> {
    let shop = Shop::<PgPool>::online().await?;
    let order = || {
        shop.triumvir
            .transact(async |tx| shop.add(&tx, 1).await.map(|()| tx))
    };
    assert_eq!(order().await?.attempt(), 1);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(30)).await;
    tokio::time::resume();
    let tx = order().await?;
    assert_eq!(tx.attempt(), 2);
    shop.check_cluster(tx).await?;
    assert_eq!(shop.counters().await?, [2, 2]);
    Ok(())
}

#[tokio::test]
async fn a_row_of_the_outbox_is_an_ordinary_write() -> Result<()> {
    let (online, shop) = (
        Shop::<PgPool>::open().await?,
        Shop::<PgPool>::offline().await?,
    );
    online.create_outbox().await?;
    let name = format!("told/{}", shop.table);
    let ended = shop.triumvir.transact(async |tx| {
        let mut connection = tx.at(&shop.orders).await?;
        let mut inner = connection.begin().await?;
        triumvir::outbox::insert(&mut inner, &OutboxRow::start(&name, 1)?).await?;
        Ok(inner.commit().await?)
    });
    ended.await?;
    let sagas = online.triumvir.client().sagas();
    eventually(async || Ok(sagas.describe(&name).await.is_ok())).await
}

/// A shop whose `stock` has the table `triumvir_commit` in a schema of its own, which no other test sweeps.
async fn with_own_table() -> Result<(Shop<PgPool>, String)> {
    let mut shop = Shop::<PgPool>::offline().await?;
    let schema = shop.table.clone();
    shop.auditors[1]
        .send_alone(&format!("create schema {schema}"))
        .await?;
    let url = format!("{}?options[search_path]={schema}", url("stock"));
    shop.stock = Database::new("stock", PgPool::open(&url, 1).await?);
    Ok((shop, format!("{schema}.triumvir_commit")))
}

async fn write(shop: &Shop<PgPool>) -> Result<(), Error> {
    let sql = format!("update public.{} set n = n + 1", shop.table);
    let work = async |tx| PgPool::send(&tx, &shop.stock, &sql).await;
    shop.triumvir.transact(work).await
}

#[tokio::test]
async fn a_client_that_runs_for_long_deletes_rows_again() -> Result<()> {
    let (shop, table) = with_own_table().await?;
    write(&shop).await?;
    let old = format!("insert into {table} values ('{}', true)", key_of_age(95)?);
    shop.auditors[1].send_alone(&old).await?;
    let find = format!("select 'yes' from {table} where aborted");
    for _ in 1..256 {
        write(&shop).await?;
    }
    assert!(ask(&shop.auditors[1], &find).await?.is_some());
    write(&shop).await?;
    eventually(async || Ok(ask(&shop.auditors[1], &find).await?.is_none())).await
}

#[tokio::test]
async fn only_a_transaction_creates_the_table() -> Result<()> {
    let (shop, table) = with_own_table().await?;
    let error = shop
        .triumvir
        .settle(&shop.stock, key_of_age(0)?)
        .await
        .unwrap_err();
    assert!(
        matches!(error, Error::Unknown { .. }) && error.to_string().contains("no table"),
        "{error}"
    );
    write(&shop).await?;
    shop.auditors[1]
        .send_alone(&format!("drop table {table}"))
        .await?;
    write(&shop).await.unwrap_err().downcast::<sqlx::Error>()?;
    write(&shop).await?;
    assert_eq!(shop.counters().await?, [0, 2]);
    Ok(())
}
