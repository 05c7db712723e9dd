//! Two databases, each with a counter in a table of the test's own.

use anyhow::{Context as _, Result};
use tokio::sync::OnceCell;
use triumvir::client::SagaDescription;
use triumvir::driver::Session as _;
use triumvir::testing::{LocalCluster, TestServer};
use triumvir::{Database, Error, Triumvir, Tx};

use crate::libraries::{Library, url};

const NAMES: [&str; 2] = ["orders", "stock"];

pub(crate) async fn cluster() -> &'static LocalCluster {
    static CLUSTER: OnceCell<LocalCluster> = OnceCell::const_new();
    let start = async || {
        let participants = [
            ("orders", &*url("orders")),
            ("stock", &*url("stock")),
            ("keys", "kv"),
        ];
        LocalCluster::start_with(&participants, &["--outbox=orders=saga.relayed,saga.told"])
            .await
            .unwrap()
    };
    CLUSTER.get_or_init(start).await
}

pub(crate) struct Shop<L> {
    pub(crate) triumvir: Triumvir,
    pub(crate) orders: Database<L>,
    pub(crate) stock: Database<L>,
    pub(crate) pools: Vec<L>,
    pub(crate) table: String,
    pub(crate) auditors: Vec<L>,
}

impl<L: Library> Shop<L> {
    /// With one connection in each pool, the next user gets the one that the transaction had.
    pub(crate) async fn open() -> Result<Self> {
        Self::with_connections(1).await
    }

    pub(crate) async fn with_connections(size: u32) -> Result<Self> {
        Self::with_client(cluster().await.builder().build()?, size).await
    }

    /// With a server of its own, which does not know the databases.
    pub(crate) async fn for_local_steps() -> Result<(TestServer, Self)> {
        let server = TestServer::start(&[]).await?;
        let shop = Self::with_client(server.builder().build()?, 1).await?;
        Ok((server, shop))
    }

    pub(crate) async fn with_client(triumvir: Triumvir, size: u32) -> Result<Self> {
        let (table, mut pools, mut auditors) = (
            format!("t{}", rand::random::<u32>()),
            Vec::new(),
            Vec::new(),
        );
        for name in NAMES {
            let auditor = L::open(&url(name), 1).await?;
            let create = format!(
                "create table {table} (n int check (n < 1000), probe int); insert into {table} values (0, 0)"
            );
            auditor.send_alone(&create).await?;
            auditors.push(auditor);
            pools.push(L::open(&url(name), size).await?);
        }
        Ok(Self {
            triumvir,
            orders: Database::new("orders", pools[0].clone()),
            stock: Database::new("stock", pools[1].clone()),
            pools,
            table,
            auditors,
        })
    }

    pub(crate) fn addition(&self, amount: i32) -> String {
        format!("update {} set n = n + {amount}", self.table)
    }

    pub(crate) async fn add(&self, tx: &Tx<'_>, amount: i32) -> Result<()> {
        L::send(tx, &self.orders, &self.addition(amount)).await?;
        L::send(tx, &self.stock, &self.addition(amount)).await
    }

    /// Gives the database `orders` in PostgreSQL its outbox, which all tests share.
    pub(crate) async fn create_outbox(&self) -> Result<()> {
        static CREATED: OnceCell<()> = OnceCell::const_new();
        let create = async || {
            let table = std::process::Command::new("triumvir")
                .args(["outbox", "table", "postgres"])
                .output()?;
            self.pools[0]
                .send_alone(str::from_utf8(&table.stdout)?)
                .await
        };
        CREATED.get_or_try_init(create).await.copied()
    }

    /// The saga with this key, whose kind is the table's name.
    pub(crate) async fn saga(&self, key: &str) -> Result<SagaDescription> {
        let name = format!("{}/{key}", self.table);
        Ok(self.triumvir.client().sagas().describe(&name).await?)
    }

    /// Checks that the row is not locked, and that an ordinary write through each pool is stored.
    pub(crate) async fn counters(&self) -> Result<Vec<i32>> {
        let (table, probe, mut counters) = (&self.table, rand::random::<i32>(), Vec::new());
        for (pool, auditor) in self.pools.iter().zip(&self.auditors) {
            let update = format!("update {table} set probe = {probe}");
            // This is less than the 30 seconds after which an adapter would roll back an orphan.
            let written =
                tokio::time::timeout(std::time::Duration::from_secs(25), pool.send_alone(&update));
            written
                .await
                .context("a lock or a connection is still held")??;
            let mut session = Box::new(auditor.begin("BEGIN").await?);
            let found = session
                .query(&format!(
                    "select concat(n) from {table} where probe = {probe}"
                ))
                .await?;
            session.end("ROLLBACK").await?;
            counters.push(found.context("a confirmed write is not stored")?.parse()?);
        }
        Ok(counters)
    }
}

#[track_caller]
pub(crate) fn assert_mistake<T: std::fmt::Debug>(ended: Result<T, Error>, words: &str) {
    assert!(
        matches!(&ended, Err(Error::NotPrepared(text)) if text.contains(words)),
        "{ended:?}"
    );
}
