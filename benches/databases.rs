//! Two databases of one PostgreSQL server, and the work that an application prepares in them.

use tokio_postgres::{NoTls, Statement};
use triumvir_client::{Client, TxnId, prepare_statement, prepared};
use triumvir_testkit::{Cluster, Postgres};

pub(crate) const DATABASES: [&str; 2] = ["orders", "stock"];

pub(crate) struct Connection {
    pub(crate) database: &'static str,
    pub(crate) client: tokio_postgres::Client,
    insert: Statement,
    /// The key of the rows that this application writes.
    pub(crate) row: i64,
}

impl Connection {
    pub(crate) async fn open(
        server: &Postgres,
        database: &'static str,
        row: i64,
    ) -> anyhow::Result<Self> {
        let (client, connection) = tokio_postgres::connect(&server.url(database), NoTls).await?;
        // If the connection fails, the pending statement fails too.
        tokio::spawn(connection);
        let insert = client.prepare("insert into work values ($1)").await?;
        Ok(Self {
            database,
            client,
            insert,
            row,
        })
    }

    /// Inserts a row and prepares the transaction. Each statement is a round trip, as with drivers
    /// and frameworks.
    pub(crate) async fn prepare(&self, txn: TxnId) -> Result<(), tokio_postgres::Error> {
        let prepare = prepare_statement(self.database, txn, "");
        self.insert_between("begin", &prepare).await
    }

    pub(crate) async fn insert_between(
        &self,
        first: &str,
        last: &str,
    ) -> Result<(), tokio_postgres::Error> {
        self.client.batch_execute(first).await?;
        self.client.execute(&self.insert, &[&self.row]).await?;
        self.client.batch_execute(last).await
    }
}

pub(crate) async fn commit(cluster: &Client, txn: TxnId) -> anyhow::Result<()> {
    let [orders, stock] = DATABASES;
    let transaction = cluster.transaction().fresh_id(txn);
    let transaction = transaction.at(orders, prepared()).at(stock, prepared());
    let committed = transaction.commit().await?;
    anyhow::ensure!(committed.applying.is_empty(), "not applied in time");
    Ok(())
}

/// Starts a server with default durability and enough connections for all clients.
pub(crate) async fn server(clients: usize) -> anyhow::Result<Postgres> {
    let room = (2 * clients + 100).to_string();
    let settings = [
        ("max_connections", &*room),
        ("max_prepared_transactions", &room),
    ];
    let server = Postgres::start(&settings).await?;
    for name in DATABASES {
        let create = format!("create database {name}");
        server.psql("postgres", &[&create]).await?;
        let table = "create table work (client bigint)";
        server.psql(name, &[table]).await?;
    }
    Ok(server)
}

/// A client that knows all replicas.
pub(crate) fn client_of(cluster: &Cluster) -> anyhow::Result<Client> {
    let replicas = cluster.addresses().into_iter();
    let client = Client::builder()
        .replicas(replicas.map(|address| address.to_string()))
        .credentials(cluster.credentials());
    Ok(client.build()?)
}
