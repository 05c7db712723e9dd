//! Neither a local step nor a one-phase commit is reported while the standby server may lack it. Each test needs a server of
//! its own, and MariaDB needs a binary log.

use std::time::Duration;

use anyhow::{Result, ensure};
use sqlx::{MySqlPool, PgPool};
use triumvir::testing::with_workers;
use triumvir::{Error, SagaState};

use crate::libraries::{Library, is_mysql, url};
use crate::one_phase::without_cluster;
use crate::shop::Shop;

/// Each pair has the statements that make the server wait for a standby server, and that end this.
async fn fails_while_the_server_waits<L: Library>(
    pairs: &[[&str; 2]],
    meanwhile: impl AsyncFn(&L) -> Result<()>,
) -> Result<()> {
    let (server, shop) = Shop::<L>::for_local_steps().await?;
    let user = if is_mysql() { "//root@" } else { "//postgres@" };
    let admin = L::open(&url("stock").replace("//app@", user), 1).await?;
    let saga = shop
        .triumvir
        .saga(&shop.table)
        .local("add", &shop.stock, async |tx, _| {
            L::send(&tx, &shop.stock, &shop.addition(1)).await
        });
    let offline = Shop::<L>::offline().await?;
    let hasty = without_cluster().one_phase(true);
    let hasty = hasty.patience(Duration::from_secs(5)).build()?;
    let test = with_workers([saga.work()], async {
        let before = offline
            .triumvir
            .transact(async |tx| offline.take(&tx).await);
        // MariaDB's binary log rules out a commit in one phase even now.
        ensure!(before.await.is_ok() != is_mysql());
        saga.start("before", &()).await?;
        server.advance(Duration::ZERO).await?;
        for [on, _] in pairs {
            admin.send_alone(on).await?;
        }
        // For a second, the client believes what the server has said before.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let mut during = Box::pin(hasty.transact(async |tx| offline.take(&tx).await));
        let ended = loop {
            match tokio::time::timeout(Duration::from_millis(50), &mut during).await {
                Ok(ended) => break ended,
                Err(_) => meanwhile(&admin).await?,
            }
        };
        let mut seen = saga.start("during", &()).await?;
        while seen.failures < 2 || !seen.error.contains("standby") {
            ensure!(seen.state() != SagaState::Done, "{seen:?}");
            meanwhile(&admin).await?;
            tokio::time::sleep(Duration::from_millis(50)).await;
            seen = shop.saga("during").await?;
        }
        for [_, off] in pairs {
            admin.send_alone(off).await?;
        }
        while shop.saga("during").await?.state() != SagaState::Done {
            meanwhile(&admin).await?;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        // The transaction has needed the cluster, which is down.
        ensure!(matches!(ended, Err(Error::Unavailable(_))), "{ended:?}");
        Ok(())
    });
    tokio::time::timeout(Duration::from_secs(120), test).await??;
    assert_eq!(shop.counters().await?, [0, 2]);
    assert_eq!(offline.counters().await?, [0, i32::from(!is_mysql())]);
    Ok(())
}

#[tokio::test]
async fn postgres_commits_no_local_step() -> Result<()> {
    let names = [
        "alter system set synchronous_standby_names = absent",
        "alter system reset synchronous_standby_names",
    ];
    fails_while_the_server_waits::<PgPool>(&[names, ["select pg_reload_conf()"; 2]], async |_| {
        Ok(())
    })
    .await
}

#[tokio::test]
async fn mysql_notices_a_cancelled_wait() -> Result<()> {
    let semi_sync = [
        "set global rpl_semi_sync_master_timeout = 600000, global rpl_semi_sync_master_enabled = on",
        "set global rpl_semi_sync_master_enabled = off",
    ];
    let cancel = async |admin: &MySqlPool| {
        let waiting = "select concat('kill query ', id) from information_schema.processlist where state like '%semi-sync ACK%'";
        for kill in sqlx::query_scalar::<_, String>(waiting)
            .fetch_all(admin)
            .await?
        {
            // The session may have ended meanwhile.
            let _ = admin.send_alone(&kill).await;
        }
        Ok(())
    };
    fails_while_the_server_waits(&[semi_sync], cancel).await
}
