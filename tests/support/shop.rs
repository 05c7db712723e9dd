//! A shop with two PostgreSQL databases on a real server: `orders` and `stock`. Contains the
//! application's work and checks of its data.

use anyhow::{Context as _, ensure};
use tokio::task::JoinHandle;
use triumvir_client::{
    Client, CommitError, Committed, Transaction, TxnId, prepare_statement, prepared,
};
use triumvir_testkit::{Cluster, Postgres, Psql};

use crate::{PARTICIPANTS, Setup, System};

/// The database role of the application and of the adapters.
const ROLE: &str = "app";

/// The number of books at the start.
const BOOKS: i64 = 1000;

/// A server with both databases, and a cluster that has these databases as participants.
#[derive(Debug)]
pub struct Shop {
    /// The cluster. Declared before the server, so that it ends first.
    pub system: System,
    /// The server.
    pub server: Postgres,
}

/// The identifier (gid) under which a participant's part of `txn` is prepared.
#[must_use]
pub fn gid(participant: &str, txn: TxnId) -> String {
    format!("triumvir/{participant}/{txn}")
}

impl Shop {
    /// Opens a shop with default settings.
    pub async fn open() -> anyhow::Result<Self> {
        Self::open_with(Setup::new()).await
    }

    /// Opens a shop with the given cluster settings.
    pub async fn open_with(setup: Setup) -> anyhow::Result<Self> {
        let server = Self::server(&[]).await?;
        Self::open_at(setup, server).await
    }

    /// Starts a server with the shop's databases and these PostgreSQL settings.
    pub async fn server(settings: &[(&str, &str)]) -> anyhow::Result<Postgres> {
        let server = Postgres::start(settings).await?;
        let [orders, stock] = PARTICIPANTS;
        let role = format!("create role {ROLE} login");
        let databases = PARTICIPANTS.map(|name| format!("create database {name} owner {ROLE}"));
        server
            .psql("postgres", &[&role, &databases[0], &databases[1]])
            .await?;
        let orders_table = "create table orders (txn uuid, attempt int)";
        let as_app = format!("set role {ROLE}");
        server.psql(orders, &[&as_app, orders_table]).await?;
        let stock_table = "create table stock (item text primary key, n int)";
        let taken_table = "create table taken (txn uuid, attempt int)";
        let books = format!("insert into stock values ('book', {BOOKS})");
        server
            .psql(stock, &[&as_app, stock_table, taken_table, &books])
            .await?;
        Ok(server)
    }

    /// Opens a shop on a server that already has the databases.
    pub async fn open_at(setup: Setup, server: Postgres) -> anyhow::Result<Self> {
        let setup = setup.databases(Self::urls(&server));
        Self::start(setup, server).await
    }

    /// Waits for each adapter's first check: what is prepared before it may be left to an operator.
    async fn start(setup: Setup, server: Postgres) -> anyhow::Result<Self> {
        let system = System::start_with(setup).await?;
        let mut shop = Self { system, server };
        for participant in PARTICIPANTS {
            shop.wait_logged(participant, "checked the prepared transactions")
                .await?;
        }
        Ok(shop)
    }

    /// The names of the participants, and the URLs of their databases on `server`.
    #[must_use]
    pub fn urls(server: &Postgres) -> [(String, String); 2] {
        PARTICIPANTS.map(|name| (name.to_owned(), server.url_as(ROLE, name)))
    }

    /// Opens a shop on a server with a standby. The adapters know the addresses of both.
    pub async fn open_with_standby(
        setup: Setup,
        server: Postgres,
        standby: &Postgres,
    ) -> anyhow::Result<Self> {
        let (first, second) = (server.address(), standby.address());
        let urls = PARTICIPANTS.map(|name| {
            let url = format!("postgres://{ROLE}@{first},{second}/{name}");
            (name.to_owned(), url)
        });
        Self::start(setup.databases(urls), server).await
    }

    /// The cluster's client.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.system.client
    }

    /// A worker process of the application, for use in another task.
    #[must_use]
    pub fn worker(&self) -> Worker {
        Worker(self.server.psql_runner())
    }

    /// Does the application's work for an order at one participant, up to `PREPARE TRANSACTION`.
    pub async fn prepare(&self, participant: &str, txn: TxnId, attempt: u32) -> anyhow::Result<()> {
        self.worker().prepare(participant, txn, attempt).await
    }

    /// Does and prepares the work at both participants.
    pub async fn prepare_both(&self, txn: TxnId) -> anyhow::Result<()> {
        for participant in PARTICIPANTS {
            self.prepare(participant, txn, 1).await?;
        }
        Ok(())
    }

    /// Asks the cluster to commit the work that is prepared at both participants.
    pub async fn commit(&self, txn: TxnId) -> Result<Committed, CommitError> {
        both(self.client(), txn).commit().await
    }

    /// Like [`Shop::commit`], in the background.
    pub fn begin_commit(&self, txn: TxnId) -> JoinHandle<Result<Committed, CommitError>> {
        tokio::spawn(both(self.client(), txn).commit())
    }

    /// The attempts at `txn` that are visible in `orders` and in `stock`.
    pub async fn attempts(&self, txn: TxnId) -> anyhow::Result<[String; 2]> {
        let attempts = |table: &str| {
            format!("select string_agg(attempt::text, ',') from {table} where txn = '{txn}'")
        };
        let [orders, stock] = PARTICIPANTS;
        Ok([
            self.server.psql(orders, &[&attempts("orders")]).await?,
            self.server.psql(stock, &[&attempts("taken")]).await?,
        ])
    }

    /// Checks that `txn` is applied exactly once in both databases, or in neither.
    pub async fn check(&self, txn: TxnId, applied: bool) -> anyhow::Result<()> {
        let expected = if applied { ["1", "1"] } else { ["", ""] };
        let found = self.attempts(txn).await?;
        ensure!(
            found == expected,
            "{txn}: attempts {found:?}, not {expected:?}"
        );
        Ok(())
    }

    /// The gids of all prepared transactions on the server.
    pub async fn prepared(&self) -> anyhow::Result<Vec<String>> {
        let names = self.server.psql(
            "postgres",
            &["select gid from pg_prepared_xacts order by 1"],
        );
        Ok(names.await?.lines().map(str::to_owned).collect())
    }

    /// Waits until the server has no prepared transaction, and so no row is locked.
    pub async fn wait_nothing_prepared(&mut self) -> anyhow::Result<()> {
        self.wait_prepared(&[]).await
    }

    /// Waits until exactly these gids are prepared.
    pub async fn wait_prepared(&mut self, names: &[String]) -> anyhow::Result<()> {
        let Self { system, server } = self;
        let expected = names.join("\n");
        let probe = async |_: &mut Cluster| {
            let query = "select gid from pg_prepared_xacts order by 1";
            match server.psql("postgres", &[query]).await {
                Ok(names) if names == expected => Ok(()),
                Ok(names) => Err(names),
                Err(error) => Err(error.to_string()),
            }
        };
        let waited_for = format!("nothing but {names:?} to be prepared");
        Ok(system.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Waits until `participant orphans` lists prepared work with this text.
    pub async fn wait_listed(&mut self, participant: &str, waits_for: &str) -> anyhow::Result<()> {
        self.system.wait_listed(participant, waits_for).await
    }

    /// Waits until a participant's log contains `words`. For a hosted one, that is its lines in the log of any replica.
    pub async fn wait_logged(&mut self, participant: &str, words: &str) -> anyhow::Result<()> {
        self.system.wait_adapter_logged(participant, words).await
    }
}

/// The transaction that commits the prepared work at both participants.
fn both(client: &Client, txn: TxnId) -> Transaction {
    let [orders, stock] = PARTICIPANTS;
    let transaction = client.transaction().id(txn);
    transaction.at(orders, prepared()).at(stock, prepared())
}

/// A worker process of the application.
#[derive(Clone, Debug)]
pub struct Worker(Psql);

impl Worker {
    /// Does the work of an order at one participant and prepares it. The rows contain the number of
    /// the attempt.
    pub async fn prepare(&self, participant: &str, txn: TxnId, attempt: u32) -> anyhow::Result<()> {
        let [orders, _] = PARTICIPANTS;
        let as_app = format!("set role {ROLE}");
        let prepare = prepare_statement(participant, txn, "");
        let insert = |table| format!("insert into {table} values ('{txn}', {attempt})");
        let statements = if participant == orders {
            vec![as_app, "begin".to_owned(), insert("orders"), prepare]
        } else {
            let take = "update stock set n = n - 1 where item = 'book'".to_owned();
            vec![as_app, "begin".to_owned(), take, insert("taken"), prepare]
        };
        let statements: Vec<_> = statements.iter().map(String::as_str).collect();
        let output = self.0.run(participant, &statements).await;
        output.with_context(|| format!("the work at {participant}"))?;
        Ok(())
    }
}
