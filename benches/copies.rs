//! Measures replicas that host the adapters of PostgreSQL databases. Prints one line of JSON.

mod closed_loop;
mod databases;
mod outcomes;
mod packages;
mod takeover;
mod waiting_sagas;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::Parser;
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::try_join;
use triumvir_client::{Client, draw_txn};
use triumvir_testkit::{Cluster, ClusterConfig, Postgres, ProcessName, Relay};

use crate::closed_loop::Times;
use crate::databases::{Connection, DATABASES, client_of, commit, server};

/// Measures adapters whose journal is in their database, on a temporary server.
#[derive(Parser)]
struct Args {
    /// The `triumvir` binary.
    #[arg(long)]
    triumvir: PathBuf,
    #[command(subcommand)]
    what: What,
}

#[derive(clap::Subcommand)]
enum What {
    /// The rate and the latency of transactions over two databases.
    Rate {
        #[arg(long)]
        clients: usize,
        /// Measure adapters with a data directory instead.
        #[arg(long)]
        directory: bool,
        #[command(flatten)]
        times: Times,
    },
    /// The pause of commits when the replica with the leader and all holders is lost.
    Takeover(takeover::Args),
    /// Memory, latency and failover with many waiting sagas, and without.
    WaitingSagas(waiting_sagas::Args),
    /// Memory and latency with many outcomes, also while a replica catches up and during a backup.
    Outcomes(outcomes::Args),
    /// The rates of the packages for Go and Node.js, compared with that of the Rust client.
    Packages(packages::Args),
    /// The CPU time and the memory of idle replicas.
    Idle {
        #[arg(long, default_value_t = 20)]
        databases: usize,
    },
    /// The duration of a commit call if client, replicas, adapters and the server are all on different hosts.
    Distance {
        /// The round trip between two hosts, in milliseconds.
        #[arg(long)]
        millis: u64,
        /// Measure adapters with a data directory instead.
        #[arg(long)]
        directory: bool,
    },
}

/// An application with a connection to each database.
struct Application {
    orders: Connection,
    stock: Connection,
    cluster: Client,
}

impl Application {
    async fn connect(number: usize, server: &Postgres, cluster: &Client) -> anyhow::Result<Self> {
        let (row, [orders, stock]) = (i64::try_from(number)?, DATABASES);
        Ok(Self {
            orders: Connection::open(server, orders, row).await?,
            stock: Connection::open(server, stock, row).await?,
            cluster: cluster.clone(),
        })
    }

    /// Prepares a row in each database, and commits both. Returns the duration of the commit call.
    async fn order(&self) -> anyhow::Result<Duration> {
        let txn = draw_txn();
        try_join!(self.orders.prepare(txn), self.stock.prepare(txn))?;
        let began = Instant::now();
        commit(&self.cluster, txn).await?;
        Ok(began.elapsed())
    }
}

impl closed_loop::Client for Application {
    async fn operate(&mut self) -> anyhow::Result<()> {
        self.order().await.map(drop)
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { triumvir, what } = Args::parse();
    let line = match what {
        What::Rate {
            clients,
            directory,
            times,
        } => rate(&triumvir, clients, directory, times).await?,
        What::Takeover(args) => takeover::run(&triumvir, &args).await?,
        What::WaitingSagas(args) => waiting_sagas::run(&triumvir, &args).await?,
        What::Outcomes(args) => outcomes::run(&triumvir, &args).await?,
        What::Packages(args) => packages::run(&triumvir, &args).await?,
        What::Idle { databases } => idle(&triumvir, databases).await?,
        What::Distance { millis, directory } => distance(&triumvir, millis, directory).await?,
    };
    writeln!(std::io::stdout(), "{line}")?;
    Ok(())
}

/// A cluster for these databases of `server`: hosted by the replicas, or each with an adapter and its `directory`.
async fn cluster(
    triumvir: &Path,
    server: &Postgres,
    names: &[&str],
    directory: bool,
) -> anyhow::Result<Cluster> {
    let mut config = ClusterConfig::new(triumvir);
    let urls = names
        .iter()
        .map(|name| ((*name).to_owned(), server.url(name)));
    config.databases.extend(urls);
    if !directory {
        config.hosted.extend(config.databases.keys().cloned());
    }
    Ok(Cluster::start(config).await?)
}

async fn rate(
    triumvir: &Path,
    clients: usize,
    directory: bool,
    times: Times,
) -> anyhow::Result<Value> {
    let server = server(clients).await?;
    let cluster = cluster(triumvir, &server, &DATABASES, directory).await?;
    let client = client_of(&cluster)?;
    let applications = (0..clients).map(|number| Application::connect(number, &server, &client));
    let measured = closed_loop::run(try_join_all(applications).await?, times).await?;
    Ok(json!({
        "transactions_per_second": measured.per_second,
        "p50_millis": measured.millis(0.5),
    }))
}

async fn idle(triumvir: &Path, databases: usize) -> anyhow::Result<Value> {
    const TIME: Duration = Duration::from_secs(20);
    let server = server(8 * databases).await?;
    let names: Vec<_> = (1..=databases)
        .map(|number| format!("db{number}"))
        .collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    for name in &names {
        server
            .psql("postgres", &[&format!("create database {name}")])
            .await?;
    }
    let mut cluster = cluster(triumvir, &server, &names, false).await?;
    tokio::time::sleep(TIME / 4).await;
    let before = cluster.usage()?;
    tokio::time::sleep(TIME).await;
    let mut replicas = Vec::new();
    for ((process, before), (_, after)) in before.into_iter().zip(cluster.usage()?) {
        replicas.push(json!({
            "holds": takeover::held_by(&mut cluster, &process, &names).await?.len(),
            "percent_of_a_core": 100.0 * (after - before).total().div_duration_f64(TIME),
            "megabytes": megabytes(&cluster, &process)?,
        }));
    }
    Ok(replicas.into())
}

async fn distance(triumvir: &Path, millis: u64, directory: bool) -> anyhow::Result<Value> {
    const ORDERS: usize = 61;
    let delay = Duration::from_millis(millis) / 2;
    let server = server(1).await?;
    let to_server = Relay::start(server.address(), delay)?;
    let mut cluster = Cluster::new(ClusterConfig::new(triumvir).with_participants(DATABASES))?;
    let relays = cluster
        .addresses()
        .into_iter()
        .map(|replica| Relay::start(replica, delay));
    let relays = relays.collect::<Result<Vec<_>, _>>()?;
    let addresses: Vec<_> = relays
        .iter()
        .map(|relay| relay.address().to_string())
        .collect();
    let members: Vec<_> = (1..)
        .zip(&addresses)
        .map(|(id, address)| format!("{id}={address}"))
        .collect();
    let (members, replicas) = (members.join(","), addresses.join(","));
    let journal = if directory { "directory" } else { "database" };
    let processes: Vec<_> = cluster
        .slots()
        .iter()
        .map(|slot| slot.name().clone())
        .collect();
    for process in processes {
        let line = match &process {
            ProcessName::Replica(id) => {
                format!("server --replica {id} --initial-cluster {members}")
            }
            ProcessName::Participant(name) => format!(
                "participant postgres --name {name} --replicas {replicas} --journal {journal} \
                 --url postgres://postgres@{}/{name}",
                to_server.address()
            ),
        };
        cluster.set_command(&process, line.split(' ').chain(["--cluster", "testkit"]))?;
        cluster.restart(&process)?;
    }
    cluster.wait_ready().await?;
    let client = Client::builder()
        .replicas(addresses)
        .credentials(cluster.credentials());
    let application = Application::connect(0, &server, &client.build()?).await?;
    let mut times = Vec::new();
    for _ in 0..ORDERS {
        times.push(application.order().await?.as_secs_f64() * 1e3);
    }
    Ok(json!({ "p50_millis": median(times) }))
}

/// The resident size.
fn megabytes(cluster: &Cluster, process: &ProcessName) -> anyhow::Result<f64> {
    size(cluster, process, "VmRSS:")
}

/// The highest resident size so far.
fn peak_megabytes(cluster: &Cluster, process: &ProcessName) -> anyhow::Result<f64> {
    size(cluster, process, "VmHWM:")
}

fn size(cluster: &Cluster, process: &ProcessName, field: &str) -> anyhow::Result<f64> {
    let pid = cluster
        .slot(process)?
        .pid()
        .context("a replica has ended")?;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let resident = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.split_whitespace().next());
    let resident: f64 = resident.context("no resident size")?.parse()?;
    Ok((resident * 1024.0 / 1e6).round())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}
