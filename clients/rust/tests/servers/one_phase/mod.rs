//! docs/use/one-phase.md. The generic tests run for each library.

pub(crate) mod choice;
pub(crate) mod lost;
mod postgres;
pub(crate) mod table;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use triumvir::client::Outcome;
use triumvir::driver::Session as _;
use triumvir::{Builder, Credentials, Database, Triumvir, Tx, TxnId};

use crate::libraries::Library;
use crate::proxy::Proxy;
use crate::shop::{Shop, cluster};

/// The settings for a cluster that is down.
pub(crate) fn without_cluster() -> Builder {
    // The socket keeps the port from others, and refuses connections because it does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    std::mem::forget(socket);
    Triumvir::builder()
        .replicas([address])
        .credentials(Credentials::default())
}

/// A key of the database `stock` whose time is so many minutes ago.
fn key_of_age(minutes: u128) -> Result<TxnId> {
    let millis = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() - minutes * 60_000;
    let random = (u128::from(rand::random::<u32>() >> 2) << 32) | 0xc20c_8395;
    Ok(TxnId::from_u128(
        (millis << 80) | (8 << 76) | (2 << 62) | random,
    ))
}

async fn eventually(mut is_true: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let wait = async {
        while !is_true().await? {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await?
}

async fn ask<L: Library>(pool: &L, query: &str) -> Result<Option<String>> {
    let mut session = Box::new(pool.begin("BEGIN").await?);
    let answer = session.query(query).await?;
    session.end("ROLLBACK").await?;
    Ok(answer)
}

impl<L: Library> Shop<L> {
    pub(crate) async fn offline() -> Result<Self> {
        Self::with_client(without_cluster().one_phase(true).build()?, 1).await
    }

    async fn online() -> Result<Self> {
        Self::with_client(cluster().await.builder().one_phase(true).build()?, 1).await
    }

    /// From now on, the work reaches `stock` through a proxy.
    async fn behind_proxy(&mut self) -> Result<Proxy> {
        let proxy = Proxy::start().await?;
        self.stock = Database::new("stock", L::open(&proxy.url("stock"), 1).await?);
        Ok(proxy)
    }

    /// Writes only to `stock`.
    pub(crate) async fn take(&self, tx: &Tx<'_>) -> Result<()> {
        L::send(tx, &self.stock, &self.addition(1)).await
    }

    /// What the table in `stock` says about this key.
    async fn row(&self, key: TxnId) -> Result<Option<String>> {
        let query = format!(
            "select case when aborted then 'aborted' else 'committed' end from triumvir_commit where id = '{key}'"
        );
        ask(&self.auditors[1], &query).await
    }

    /// `tx` has outlived its work, so that reading its id changes nothing.
    async fn check_one_phase(&self, tx: Tx<'_>) -> Result<()> {
        let key = tx.id();
        ensure!(&key.to_string()[14..15] == "8", "{key}");
        ensure!(self.row(key).await?.context("no marker")? == "committed");
        Ok(())
    }

    /// The same for a transaction that the cluster must have committed.
    async fn check_cluster(&self, tx: Tx<'_>) -> Result<()> {
        let report = self.triumvir.client().outcome(tx.id()).await?;
        ensure!(report.outcome == Some(Outcome::Committed), "{report:?}");
        ensure!(self.row(tx.id()).await?.is_none());
        Ok(())
    }
}

/// Proves: such a server prepares the work, because its crash would take back a commit in one phase.
#[tokio::test]
async fn mysql_with_a_binary_log_goes_through_the_cluster() -> Result<()> {
    let shop = Shop::<sqlx::MySqlPool>::online().await?;
    let has_log = ask(
        &shop.auditors[1],
        "select 'yes' from dual where 0 /*M! or @@log_bin */",
    )
    .await?;
    for _ in 0..2 {
        let tx = shop
            .triumvir
            .transact(async |tx| shop.take(&tx).await.map(|()| tx))
            .await?;
        match has_log {
            Some(_) => shop.check_cluster(tx).await?,
            None => shop.check_one_phase(tx).await?,
        }
    }
    assert_eq!(shop.counters().await?, [0, 2]);
    Ok(())
}
