//! Compares the packages for Go and Node.js with the Rust client. They take turns on one cluster, over mTLS.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use anyhow::Context as _;
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::try_join;
use triumvir_client::{TxnId, prepared};
use triumvir_testkit::{Cluster, Postgres};
use triumvir_transport::Role;
use triumvir_wire::document::branch::Branch;

use crate::closed_loop::{self, Times};
use crate::databases::{Connection, DATABASES, client_of, server};
use crate::{Application, cluster, median};

const CLIENTS: usize = 16;
/// The speed of a machine drifts, so the turns are short.
const TURN: Times = Times {
    seconds: 1,
    warmup: 0,
};
/// A row of the result, a package's directory, and the command line of its program there.
const PROGRAMS: [(&str, &str, &str); 3] = [
    ("go", "go", "go run ../../benches/go/order.go pgxpool"),
    ("go_sql", "go", "go run ../../benches/go/order.go sql"),
    ("node", "node", "node ../../benches/node/order.mjs"),
];

#[derive(clap::Args)]
pub(crate) struct Args {
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u8).range(1..))]
    pairs: u8,
    /// The warmup of Node.js, which compiles the code while it runs.
    #[arg(long, default_value_t = 20)]
    node_warmup: u64,
    #[command(flatten)]
    times: Times,
}

/// The Rust client. With the guard, which the packages send too, it sends the same statements as they do.
#[derive(Clone)]
struct Rust {
    application: Arc<Application>,
    has_guard: bool,
}

impl closed_loop::Client for Rust {
    async fn operate(&mut self) -> anyhow::Result<()> {
        if !self.has_guard {
            return self.application.order().await.map(drop);
        }
        let Application {
            orders,
            stock,
            cluster,
        } = &*self.application;
        let txn = cluster.draw_txn();
        try_join!(guarded(orders, txn), guarded(stock, txn))?;
        let transaction = cluster
            .transaction()
            .id(txn)
            .at(orders.database, prepared());
        transaction.at(stock.database, prepared()).commit().await?;
        Ok(())
    }
}

async fn guarded(connection: &Connection, txn: TxnId) -> Result<(), tokio_postgres::Error> {
    let branch = Branch::postgres(connection.database, txn, "");
    let first = format!("begin;{}", branch.first.join(";"));
    connection
        .insert_between(&first, &branch.last.join(";"))
        .await
}

/// Sixteen clients. They stay connected between their turns.
enum Load {
    Rust(Vec<Rust>),
    Program(Box<Child>),
}

impl Load {
    /// Works for a second, and returns the rate.
    async fn turn(&mut self) -> anyhow::Result<f64> {
        match self {
            Self::Rust(clients) => Ok(closed_loop::run(clients.clone(), TURN).await?.per_second),
            Self::Program(program) => {
                let input = program.stdin.as_mut().context("no input")?;
                input.write_all(b"\n").await?;
                let output = BufReader::new(program.stdout.as_mut().context("no output")?);
                let commits = output.lines().next_line().await?;
                Ok(commits.context("a program has ended")?.parse()?)
            }
        }
    }
}

pub(crate) async fn run(triumvir: &Path, args: &Args) -> anyhow::Result<Value> {
    // The server needs room for the connections of all.
    let server = server((1 + PROGRAMS.len()) * CLIENTS).await?;
    let cluster = cluster(triumvir, &server, &DATABASES, false).await?;
    let mut loads = loads(&cluster, &server).await?;
    for (name, load) in &mut loads {
        let is_node = *name == "node";
        for _ in 0..if is_node {
            args.node_warmup
        } else {
            args.times.warmup
        } {
            load.turn().await?;
        }
    }
    let mut rates = vec![vec![0.0; args.pairs.into()]; loads.len()];
    let mut order: Vec<_> = loads.iter_mut().zip(&mut rates).collect();
    for pair in 0..args.pairs.into() {
        for _ in 0..args.times.seconds {
            for ((_, load), rates) in &mut order {
                rates[pair] += load.turn().await? / args.times.seconds as f64;
            }
            order.reverse();
        }
    }
    let reports = loads.iter().zip(&rates).map(|((name, _), own)| {
        let pairs = own.iter().zip(&rates[0]);
        let ratios: Vec<_> = pairs.map(|(own, rust)| (100.0 * own / rust).round() / 100.0).collect();
        (*name, json!({ "per_second": median(own.clone()).round(), "ratios": ratios, "median_ratio": median(ratios) }))
    });
    Ok(reports.collect())
}

/// The others are compared with the first.
async fn loads(cluster: &Cluster, server: &Postgres) -> anyhow::Result<Vec<(&'static str, Load)>> {
    let client = client_of(cluster)?;
    let applications = (0..CLIENTS).map(|number| Application::connect(number, server, &client));
    let applications: Vec<_> = try_join_all(applications)
        .await?
        .into_iter()
        .map(Arc::new)
        .collect();
    let rust = |has_guard| {
        let each = applications.iter().cloned();
        Load::Rust(
            each.map(|application| Rust {
                application,
                has_guard,
            })
            .collect(),
        )
    };
    let mut loads = vec![("rust", rust(true))];
    for (name, package, line) in PROGRAMS {
        let program = start(package, line, cluster, server)?;
        loads.push((name, Load::Program(program.into())));
    }
    loads.push(("rust_without_guard", rust(false)));
    Ok(loads)
}

fn start(package: &str, line: &str, cluster: &Cluster, server: &Postgres) -> anyhow::Result<Child> {
    let replicas: Vec<_> = cluster
        .replicas()
        .map(|slot| slot.https_address().to_string())
        .collect();
    let (program, args) = line.split_once(' ').context("a program has arguments")?;
    let child = Command::new(program)
        .current_dir(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../clients")
                .join(package),
        )
        .args(args.split(' '))
        .arg(CLIENTS.to_string())
        .env("TRIUMVIR_REPLICAS", replicas.join(","))
        .env(
            "TRIUMVIR_CREDENTIALS",
            cluster.issue(Role::Client, package)?,
        )
        .env("PGHOST", server.address().ip().to_string())
        .env("PGPORT", server.address().port().to_string())
        .env("PGUSER", "postgres")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    Ok(child)
}
