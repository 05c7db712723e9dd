//! What only one library has, or only PostgreSQL.

use std::sync::Arc;

use anyhow::{Result, bail};
use axum::extract::{Path, State};
use sqlx::{AssertSqlSafe, PgConnection, PgPool};
use triumvir::driver::Session as _;
use triumvir::{Error, Isolation, OutboxRow};

use crate::libraries::{Diesel, Library, url};
use crate::pooler::Pooler;
use crate::shop::{Shop, assert_mistake};

async fn ordinary(connection: &mut PgConnection, sql: &str) -> sqlx::Result<()> {
    let mut own = sqlx::Connection::begin(connection).await?;
    sqlx::query(AssertSqlSafe(sql)).execute(&mut *own).await?;
    own.commit().await
}

async fn handler(State(shop): State<Arc<Shop<PgPool>>>, Path(amount): Path<i32>) -> String {
    let sql = &*shop.addition(amount);
    let ended = shop.triumvir.transact(async |mut tx| {
        tx.once(&shop.orders, &shop.table, sql).await?;
        ordinary(&mut *tx.at(&shop.orders).await?, sql).await?;
        ordinary(&mut *tx.at(&shop.stock).await?, "select nothing")
            .await
            .unwrap_err();
        tx.savepoint(async |tx| Ok(ordinary(&mut *tx.at(&shop.stock).await?, sql).await?))
            .await?;
        Ok(amount)
    });
    format!("{:?}", ended.await)
}

#[tokio::test]
async fn sqlx_works_in_a_handler_and_its_transaction_is_a_savepoint() -> Result<()> {
    let shop = Arc::new(Shop::open().await?);
    let _ = axum::Router::new().route("/{amount}", axum::routing::post(handler));
    assert_eq!(
        tokio::spawn(handler(State(shop.clone()), Path(3))).await?,
        "Ok(3)"
    );
    assert_eq!(shop.counters().await?, [3, 3]);
    Ok(())
}

#[tokio::test]
async fn a_transaction_of_diesel_is_a_savepoint() -> Result<()> {
    use diesel_async::{AsyncConnection as _, SimpleAsyncConnection as _};
    let shop = Shop::<Diesel>::open().await?;
    let ended = shop.triumvir.transact(async |tx| {
        for (database, amount) in [(&shop.orders, 5000), (&shop.orders, 1), (&shop.stock, 1)] {
            let (connection, sql) = (&mut *tx.at(database).await?, shop.addition(amount));
            let _ = connection
                .transaction(async |own| own.batch_execute(&sql).await)
                .await;
        }
        Ok(())
    });
    ended.await?;
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

#[tokio::test]
async fn a_transaction_of_sea_orm_is_a_savepoint() -> Result<()> {
    use sea_orm::{ConnectionTrait as _, TransactionTrait as _};
    let shop = Shop::<sea_orm::DatabaseConnection>::open().await?;
    let ended = shop.triumvir.transact(async |tx| {
        for (database, amount) in [(&shop.orders, 5000), (&shop.orders, 1), (&shop.stock, 1)] {
            let own = tx.at(database).await?.begin().await?;
            if own.execute_unprepared(&shop.addition(amount)).await.is_ok() {
                own.commit().await?;
            }
        }
        Ok(())
    });
    ended.await?;
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

#[tokio::test]
async fn a_transaction_of_sea_orm_cannot_outlive_the_work() -> Result<()> {
    use sea_orm::{ConnectionTrait as _, TransactionTrait as _};
    let shop = Shop::<sea_orm::DatabaseConnection>::open().await?;
    let ended = shop.triumvir.transact(async |tx| {
        shop.add(&tx, 1).await?;
        Ok(tx.at(&shop.orders).await?.begin().await?)
    });
    let late = ended.await?;
    assert!(late.execute_unprepared(&shop.addition(10)).await.is_err());
    late.commit().await?;
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

#[tokio::test]
async fn the_work_has_its_isolation_level_and_no_late_table_lock() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    let strict = shop.orders.isolation(Isolation::Serializable);
    let level = shop.triumvir.transact(async |tx| {
        let show = sqlx::query_scalar::<_, String>("show transaction_isolation");
        Ok(show.fetch_one(&mut *tx.at(&strict).await?).await?)
    });
    assert_eq!(level.await?, "serializable");
    let lock = format!("lock table {}", shop.table);
    let ended = shop
        .triumvir
        .transact(async |tx| PgPool::send(&tx, &strict, &lock).await);
    assert_mistake(ended.await, "LOCK TABLE");
    Ok(())
}

#[tokio::test]
async fn a_lock_that_nowait_refuses_is_not_retried() -> Result<()> {
    let shop = Shop::<PgPool>::with_connections(2).await?;
    let mut holder = shop.pools[0].begin().await?;
    ordinary(&mut holder, &shop.addition(1)).await?;
    let ended = shop.triumvir.transact(async |tx| {
        assert_eq!(tx.attempt(), 1);
        PgPool::send(
            &tx,
            &shop.orders,
            &format!("select from {} for update nowait", shop.table),
        )
        .await
    });
    ended.await.unwrap_err().downcast::<sqlx::Error>()?;
    Ok(())
}

#[tokio::test]
async fn what_another_user_of_the_pool_has_left_open_is_not_committed() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    let order = || shop.triumvir.transact(async |tx| shop.add(&tx, 1).await);
    order().await?;
    shop.pools[1]
        .send_alone(&format!("BEGIN; {}", shop.addition(100)))
        .await?;
    order().await?;
    assert_eq!(shop.counters().await?, [2, 2]);
    Ok(())
}

#[tokio::test]
async fn a_drop_ends_a_statement_that_would_run_for_long() -> Result<()> {
    let shop = Shop::<PgPool>::with_connections(2).await?;
    let slow = format!("select pg_sleep(600) from {}", shop.table);
    let transaction = shop.triumvir.transact(async |tx| {
        shop.add(&tx, 1).await?;
        PgPool::send(&tx, &shop.stock, &slow).await
    });
    let find = || {
        sqlx::query("select from pg_stat_activity where query = $1")
            .bind(&slow)
            .fetch_optional(&shop.pools[0])
    };
    tokio::select! {
        ended = transaction => bail!("{ended:?}"),
        () = async { while find().await.unwrap().is_none() {} } => {}
    }
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

#[tokio::test]
async fn a_deferred_constraint_fails_with_the_error_of_the_driver() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    shop.pools[1]
        .send_alone(&format!(
            "alter table {} add unique (n) initially deferred",
            shop.table
        ))
        .await?;
    let ended = shop.triumvir.transact(async |tx| {
        shop.add(&tx, 1).await?;
        PgPool::send(
            &tx,
            &shop.stock,
            &format!("insert into {} values (1)", shop.table),
        )
        .await
    });
    let error = ended
        .await
        .map_err(Error::downcast::<sqlx::Error>)
        .unwrap_err()?;
    assert!(error.as_database_error().unwrap().is_unique_violation());
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

#[tokio::test]
async fn a_row_of_the_outbox_starts_its_saga() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    shop.create_outbox().await?;
    let row = OutboxRow::start(&format!("relayed/{}", shop.table), 42)?;
    let pool = shop.pools[0].clone();
    let write = async move {
        let mut local = pool.begin().await?;
        triumvir::outbox::insert(&mut local, &row).await?;
        local.commit().await
    };
    tokio::spawn(write).await??;
    let (report, mut inputs) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let saga = shop
            .triumvir
            .saga::<i32>("relayed")
            .call("report", async |step| Ok(report.send(step.input)?));
        saga.work().await
    });
    let input = tokio::time::timeout(std::time::Duration::from_secs(90), inputs.recv());
    assert_eq!(input.await?, Some(42));
    Ok(())
}

#[tokio::test]
async fn a_session_keeps_its_own_read_only_setting_or_follows_the_server() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    let show = "select setting || ' ' || source from pg_settings where name = 'default_transaction_read_only'";
    for (value, expected) in [("on", "on session"), ("default", "off default")] {
        shop.pools[0]
            .send_alone(&format!("set default_transaction_read_only = {value}"))
            .await?;
        shop.triumvir
            .transact(async |tx| PgPool::send(&tx, &shop.orders, "select").await)
            .await?;
        assert_eq!(
            sqlx::query_scalar::<_, String>(show)
                .fetch_one(&shop.pools[0])
                .await?,
            expected
        );
    }
    Ok(())
}

/// Proves: the pooler's one session stays writable for its next client, and the caller learns of a leak.
#[tokio::test]
async fn behind_a_pooler_there_is_no_fence() -> Result<()> {
    let (shop, pooler) = (Shop::<PgPool>::open().await?, Pooler::start(1)?);
    let pool = pooler.pool("stock")?;
    let stock = triumvir::Database::new("stock", pool.clone());
    let send = async |sql: &str| {
        shop.triumvir
            .transact(async |tx| PgPool::send(&tx, &stock, sql).await)
            .await
    };
    // This is retried until the pooler listens.
    send(&shop.addition(1)).await?;
    assert!(matches!(send("ROLLBACK").await, Err(Error::Leaked(_))));
    let conflict = "ROLLBACK; do $$ begin raise serialization_failure; end $$";
    assert!(matches!(send(conflict).await, Err(Error::Leaked(_))));
    pool.send_alone(&shop.addition(1)).await?;
    assert_eq!(shop.counters().await?, [0, 2]);
    Ok(())
}

/// Proves: each driver tells a pooler from the server, although the pooler's login names an encoding as a driver's does.
#[tokio::test]
async fn each_driver_notices_a_pooler() -> Result<()> {
    async fn are_direct<L: Library>(urls: &[String]) -> Result<Vec<bool>> {
        let mut answers = Vec::new();
        for url in urls {
            let mut session = L::open(url, 1).await?.begin("BEGIN").await?;
            answers.push(session.is_direct().await?);
        }
        Ok(answers)
    }
    let pooler = Pooler::start(1)?;
    // The pooler listens only after a moment.
    while pooler.pool("stock")?.acquire().await.is_err() {
        tokio::task::yield_now().await;
    }
    let urls = [url("stock"), pooler.url("stock")];
    assert_eq!(are_direct::<PgPool>(&urls).await?, [true, false]);
    assert_eq!(
        are_direct::<deadpool_postgres::Pool>(&urls).await?,
        [true, false]
    );
    assert_eq!(
        are_direct::<sea_orm::DatabaseConnection>(&urls).await?,
        [true, false]
    );
    assert_eq!(are_direct::<Diesel>(&urls).await?, [true, false]);
    Ok(())
}

#[tokio::test]
async fn the_errors_of_the_guard_and_the_fence_name_the_mistake() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    for stray in ["COMMIT", "ROLLBACK"] {
        let ended = shop.triumvir.transact(async |tx| {
            PgPool::send(&tx, &shop.stock, stray).await?;
            shop.add(&tx, 1).await
        });
        assert!(matches!(ended.await, Err(Error::Leaked(_))));
    }
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

#[tokio::test]
async fn work_that_commits_past_the_guard_is_not_called_aborted() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    let add = shop.addition(1);
    let conflict = "do $$ begin raise serialization_failure; end $$";
    for sql in [
        format!("{add}; CLOSE ALL; COMMIT"),
        format!("{add}; CLOSE ALL; COMMIT; {conflict}"),
        format!("{add}; CLOSE ALL; COMMIT; BEGIN; {conflict}"),
        format!("ROLLBACK AND CHAIN; {add}; COMMIT"),
        format!("ROLLBACK; BEGIN READ WRITE; {add}; COMMIT; {conflict}"),
    ] {
        let ended = shop
            .triumvir
            .transact(async |tx| PgPool::send(&tx, &shop.stock, &sql).await)
            .await;
        assert!(matches!(ended, Err(Error::Leaked(_))), "{sql}: {ended:?}");
    }
    assert_eq!(shop.counters().await?, [0, 5]);
    Ok(())
}
