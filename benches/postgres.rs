//! Commits prepared transactions in two databases of one PostgreSQL server in three ways. Prints one line of JSON.
//!
//! - The client commits them itself. This shows how fast two databases can be, but it is not safe: if the client dies
//!   between its two `COMMIT PREPARED`, only one database has the changes.
//! - The client first stores each decision in etcd, as somebody would build it by hand. Another program would still have to
//!   find what a client has left, and to end it.
//! - A cluster commits them.

mod closed_loop;
mod etcd_client;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Parser;
use futures::future::try_join_all;
use serde_json::json;
use tokio::try_join;
use tokio_postgres::{NoTls, Statement};
use tonic::transport::Channel;
use triumvir_client::{Client, TxnId, draw_txn, prepare_statement, prepared};
use triumvir_testkit::{Cluster, ClusterConfig, Postgres};

use crate::closed_loop::{Measured, Times};
use crate::etcd_client::{Put, put};

const DATABASES: [&str; 2] = ["orders", "stock"];

/// Measures transactions over two databases, with and without Triumvir, on a temporary server.
#[derive(Parser)]
struct Args {
    /// The `triumvir` binary.
    #[arg(long)]
    triumvir: PathBuf,
    /// The client addresses of the etcd nodes. Without them, only the cluster is measured.
    #[arg(long, value_delimiter = ',')]
    etcd: Vec<String>,
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Measure the cluster before the client with etcd.
    #[arg(long)]
    cluster_first: bool,
    #[command(flatten)]
    times: Times,
}

/// An application with a connection to each database.
struct Application {
    orders: Connection,
    stock: Connection,
    by: By,
}

/// Who decides.
#[derive(Clone)]
enum By {
    Application,
    /// The application, after a node of etcd has stored the decision.
    Etcd(Vec<Channel>),
    Cluster(Client),
}

struct Connection {
    database: &'static str,
    client: tokio_postgres::Client,
    insert: Statement,
    /// The key of the rows that this application writes.
    row: i64,
}

impl closed_loop::Client for Application {
    async fn operate(&mut self) -> anyhow::Result<()> {
        let txn = draw_txn();
        try_join!(self.orders.prepare(txn), self.stock.prepare(txn))?;
        match &self.by {
            By::Cluster(cluster) => return commit(cluster, txn).await,
            By::Etcd(nodes) => {
                let node = self.orders.row.unsigned_abs() as usize % nodes.len();
                let decision = Put {
                    key: format!("decisions/{txn}").into_bytes(),
                    value: b"committed".to_vec(),
                };
                put(nodes[node].clone(), decision).await?;
            }
            By::Application => {}
        }
        try_join!(self.orders.commit(txn), self.stock.commit(txn))?;
        Ok(())
    }
}

impl Application {
    async fn connect(number: usize, server: &Postgres, by: By) -> anyhow::Result<Self> {
        let row = i64::try_from(number)?;
        let [orders, stock] = DATABASES;
        Ok(Self {
            orders: Connection::open(server, orders, row).await?,
            stock: Connection::open(server, stock, row).await?,
            by,
        })
    }
}

impl Connection {
    async fn open(server: &Postgres, database: &'static str, row: i64) -> anyhow::Result<Self> {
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
    async fn prepare(&self, txn: TxnId) -> Result<(), tokio_postgres::Error> {
        self.client.batch_execute("begin").await?;
        self.client.execute(&self.insert, &[&self.row]).await?;
        let prepare = prepare_statement(self.database, txn, "");
        self.client.batch_execute(&prepare).await
    }

    async fn commit(&self, txn: TxnId) -> Result<(), tokio_postgres::Error> {
        let database = self.database;
        let commit = format!("commit prepared 'triumvir/{database}/{txn}'");
        self.client.batch_execute(&commit).await
    }
}

async fn commit(cluster: &Client, txn: TxnId) -> anyhow::Result<()> {
    let [orders, stock] = DATABASES;
    let transaction = cluster.transaction().fresh_id(txn);
    let transaction = transaction.at(orders, prepared()).at(stock, prepared());
    let committed = transaction.commit().await?;
    anyhow::ensure!(committed.applying.is_empty(), "not applied in time");
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let server = server(args.clients).await?;
    let line = match args.etcd.is_empty() {
        true => json!({
            "clients": args.clients,
            "cluster": report(&measure_cluster(&args, &server).await?),
        }),
        false => compare(&args, &server).await?,
    };
    writeln!(std::io::stdout(), "{line}")?;
    Ok(())
}

async fn compare(args: &Args, server: &Postgres) -> anyhow::Result<serde_json::Value> {
    let alone = measure(args, server, By::Application).await?;
    let nodes = etcd_client::connect(&args.etcd).await?;
    let by_hand = measure(args, server, By::Etcd(nodes));
    let together = measure_cluster(args, server);
    let (together, by_hand) = match args.cluster_first {
        true => (together.await?, by_hand.await?),
        false => {
            let by_hand = by_hand.await?;
            (together.await?, by_hand)
        }
    };
    Ok(json!({
        "clients": args.clients,
        "bare": report(&alone),
        "etcd": report(&by_hand),
        "cluster": report(&together),
    }))
}

/// Starts a server with default durability and enough connections for all clients.
async fn server(clients: usize) -> anyhow::Result<Postgres> {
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

async fn measure_cluster(args: &Args, server: &Postgres) -> anyhow::Result<Measured> {
    let mut config = ClusterConfig::new(&args.triumvir);
    config.databases = DATABASES
        .map(|name| (name.to_owned(), server.url(name)))
        .into();
    let cluster = Cluster::start(config).await?;
    let replicas = cluster.addresses().into_iter();
    let client = Client::builder()
        .replicas(replicas.map(|address| address.to_string()))
        .credentials(cluster.credentials());
    let measured = measure(args, server, By::Cluster(client.build()?)).await?;
    cluster.shut_down().await?;
    Ok(measured)
}

async fn measure(args: &Args, server: &Postgres, by: By) -> anyhow::Result<Measured> {
    let applications =
        (0..args.clients).map(|number| Application::connect(number, server, by.clone()));
    let applications = try_join_all(applications).await.context("no connection")?;
    closed_loop::run(applications, args.times).await
}

fn report(measured: &Measured) -> serde_json::Value {
    json!({
        "transactions_per_second": measured.per_second,
        "p50_millis": measured.millis(0.5),
        "p95_millis": measured.millis(0.95),
        "p99_millis": measured.millis(0.99),
    })
}
