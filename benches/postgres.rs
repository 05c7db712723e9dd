//! Commits prepared transactions in two databases of one PostgreSQL server in three ways. Prints one line of JSON.
//!
//! - The client commits them itself. This shows how fast two databases can be, but it is not safe: if the client dies
//!   between its two `COMMIT PREPARED`, only one database has the changes.
//! - The client first stores each decision in etcd, as somebody would build it by hand. Another program would still have to
//!   find what a client has left, and to end it.
//! - A cluster commits them.

mod closed_loop;
mod databases;
mod etcd_client;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Parser;
use futures::future::try_join_all;
use serde_json::json;
use tokio::try_join;
use tonic::transport::Channel;
use triumvir_client::{Client, TxnId, draw_txn};
use triumvir_testkit::{Cluster, ClusterConfig, Postgres};

use crate::closed_loop::{Measured, Times};
use crate::databases::{Connection, DATABASES, client_of, commit, server};
use crate::etcd_client::{Put, put};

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
    async fn commit(&self, txn: TxnId) -> Result<(), tokio_postgres::Error> {
        let database = self.database;
        let commit = format!("commit prepared 'triumvir/{database}/{txn}'");
        self.client.batch_execute(&commit).await
    }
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

async fn measure_cluster(args: &Args, server: &Postgres) -> anyhow::Result<Measured> {
    let mut config = ClusterConfig::new(&args.triumvir);
    config.databases = DATABASES
        .map(|name| (name.to_owned(), server.url(name)))
        .into();
    let cluster = Cluster::start(config).await?;
    let measured = measure(args, server, By::Cluster(client_of(&cluster)?)).await?;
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
