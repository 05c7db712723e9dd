//! A depot: the stock is in a MariaDB database, the orders are in a key-value store.

use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinHandle;
use triumvir_client::{CommitError, Committed, Transaction, TxnId, put, sql};
use triumvir_mariadb::Console;
use triumvir_testkit::{Cluster, Mariadb};
use triumvir_tests::{PARTICIPANTS, Setup, System};

/// The user of the adapter. It may change the tables, but not create any.
pub(crate) const USER: &str = "app";

/// A server with the database `stock`, and a cluster that has this database as a participant.
pub(crate) struct Depot {
    /// Declared before the server, so that it ends first.
    pub(crate) system: System,
    pub(crate) server: Mariadb,
}

/// Starts a server with the depot's database.
pub(crate) async fn server(settings: &[&str]) -> anyhow::Result<Mariadb> {
    let server = Mariadb::start(settings).await?;
    let tables = format!(
        "create database stock; use stock; \
         create table stock (item varchar(20) primary key, n int not null); \
         create table taken (txn char(36), at date); insert into stock values ('book', 1000); \
         create user {USER}; grant select, insert, update, delete, create on stock.* to {USER}; \
         grant usage /*!80000 , xa_recover_admin */ on *.* to {USER}"
    );
    server.sql(&tables).await?;
    Ok(server)
}

/// Opens a session that keeps its locks while the test waits. The server ends a plain [`Console`] after 20 idle seconds.
pub(crate) async fn session(url: &str) -> anyhow::Result<Console> {
    let session = Console::connect(url, Duration::from_secs(300)).await;
    let mut session = session.map_err(anyhow::Error::msg)?;
    session.rows("set wait_timeout = 3600").await?;
    Ok(session)
}

impl Depot {
    pub(crate) async fn open() -> anyhow::Result<Self> {
        Self::open_with(Setup::new()).await
    }

    pub(crate) async fn open_with(setup: Setup) -> anyhow::Result<Self> {
        let server = server(&[]).await?;
        let url = server.url_as(USER, "stock");
        Self::open_at(setup, server, url).await
    }

    /// Opens a depot whose adapter connects to `url`.
    pub(crate) async fn open_at(
        setup: Setup,
        server: Mariadb,
        url: String,
    ) -> anyhow::Result<Self> {
        let system = System::start_with(setup.database("stock", url)).await?;
        Ok(Self { system, server })
    }

    /// An order for one book.
    pub(crate) fn order(&self, txn: TxnId) -> Transaction {
        let [orders, stock] = PARTICIPANTS;
        let take = sql("update stock set n = n - 1 where item = ?").param("book");
        let insert = sql("insert into taken values (?, current_date)").param(txn.to_string());
        let transaction = self.system.client.transaction().id(txn);
        transaction
            .at(orders, put(txn.to_string(), "one book"))
            .at(stock, take.expect_rows(1))
            .at(stock, insert)
    }

    /// Asks the cluster to commit an order, in the background.
    pub(crate) fn begin(&self, txn: TxnId) -> JoinHandle<Result<Committed, CommitError>> {
        tokio::spawn(self.order(txn).commit())
    }

    /// Checks that the order `txn`, the only one, is applied exactly once at both participants, or at
    /// neither.
    pub(crate) async fn check(&self, txn: TxnId, applied: bool) -> anyhow::Result<()> {
        let order = self.system.value("orders", &txn.to_string()).await?;
        let query = format!(
            "select (select count(*) from stock.taken where txn = '{txn}'), \
             1000 - (select n from stock.stock)"
        );
        let found = self.server.sql(&query).await?;
        let expected = if applied { "1\t1" } else { "0\t0" };
        ensure!(
            order.is_some() == applied && found == expected,
            "applied: {applied}, but orders has {order:?} and stock {found:?}"
        );
        Ok(())
    }

    /// Waits until the server has no prepared transaction, and so no row is locked.
    pub(crate) async fn wait_nothing_prepared(&mut self) -> anyhow::Result<()> {
        let Self { system, server } = self;
        let probe = async |_: &mut Cluster| match server.sql("xa recover").await {
            Ok(left) if left.is_empty() => Ok(()),
            left => Err(format!("{left:?}")),
        };
        let waited_for = "nothing to be prepared";
        Ok(system.cluster.wait_until(waited_for, probe).await?)
    }

    /// Waits until this query returns `wanted`.
    pub(crate) async fn wait_sql(&mut self, query: &str, wanted: &str) -> anyhow::Result<()> {
        wait_sql(&mut self.system, &self.server, query, wanted).await
    }
}

/// Waits until this query returns `wanted`, while other statements run on the same server.
pub(crate) async fn wait_sql(
    system: &mut System,
    server: &Mariadb,
    query: &str,
    wanted: &str,
) -> anyhow::Result<()> {
    let probe = async |_: &mut Cluster| match server.sql(query).await {
        Ok(found) if found == wanted => Ok(()),
        found => Err(format!("{found:?}")),
    };
    let waited_for = format!("{query} to return {wanted:?}");
    Ok(system.cluster.wait_until(&waited_for, probe).await?)
}
