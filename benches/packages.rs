//! Compares the packages for Go and Node.js with the Rust client. They take turns on one cluster, over mTLS.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::ensure;
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::try_join;
use triumvir_client::Attempt;
use triumvir_testkit::{Cluster, Postgres};
use triumvir_transport::Role;

use crate::closed_loop::{self, Times};
use crate::databases::{Connection, DATABASES, client_of, server};
use crate::{Application, cluster, median};

const CLIENTS: usize = 16;
/// A package's directory, and the command line of its program there.
type Package = (&'static str, &'static [&'static str]);
const GO: Package = ("go", &["go", "run", "../../benches/go/order.go"]);
const NODE: Package = ("node", &["node", "../../benches/node/order.mjs"]);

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

/// The Rust client as the manual shows it: `transact`, with the guard that the packages send, too.
struct Guarded(Application);

impl closed_loop::Client for Guarded {
    async fn operate(&mut self) -> anyhow::Result<()> {
        let Application {
            orders,
            stock,
            cluster,
        } = &self.0;
        let work = |attempt| async move {
            try_join!(guarded(orders, &attempt), guarded(stock, &attempt)).map(drop)
        };
        cluster.transact(work).await?;
        Ok(())
    }
}

async fn guarded(connection: &Connection, attempt: &Attempt) -> Result<(), tokio_postgres::Error> {
    let branch = attempt.postgres(connection.database);
    let first = format!("begin;{}", branch.first.join(";"));
    connection
        .insert_between(&first, &branch.last.join(";"))
        .await
}

pub(crate) async fn run(triumvir: &Path, args: &Args) -> anyhow::Result<Value> {
    let server = server(CLIENTS).await?;
    let cluster = cluster(triumvir, &server, &DATABASES, false).await?;
    let client = client_of(&cluster)?;
    let connect =
        || try_join_all((0..CLIENTS).map(|number| Application::connect(number, &server, &client)));
    let (times, mut rates) = (args.times, BTreeMap::<_, Vec<_>>::new());
    let mut order = ["rust_without_guard", "go", "rust", "node"];
    for _ in 0..args.pairs {
        for name in order {
            let per_second = match name {
                "go" => rate(GO, &cluster, &server, times).await?,
                "node" => {
                    rate(
                        NODE,
                        &cluster,
                        &server,
                        Times {
                            warmup: args.node_warmup,
                            ..times
                        },
                    )
                    .await?
                }
                "rust" => {
                    let guarded = connect().await?.into_iter().map(Guarded).collect();
                    closed_loop::run(guarded, times).await?.per_second
                }
                _ => closed_loop::run(connect().await?, times).await?.per_second,
            };
            rates.entry(name).or_default().push(per_second);
        }
        order.reverse();
    }
    let reports = rates.iter().map(|(name, own)| {
        let pairs = own.iter().zip(&rates["rust"]);
        let ratios: Vec<_> = pairs.map(|(own, rust)| (100.0 * own / rust).round() / 100.0).collect();
        (*name, json!({ "per_second": median(own.clone()), "ratios": ratios, "median_ratio": median(ratios) }))
    });
    Ok(reports.collect())
}

async fn rate(
    (package, line): Package,
    cluster: &Cluster,
    server: &Postgres,
    times: Times,
) -> anyhow::Result<f64> {
    let replicas: Vec<_> = cluster
        .replicas()
        .map(|slot| slot.https_address().to_string())
        .collect();
    let output = Command::new(line[0])
        .current_dir(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../clients")
                .join(package),
        )
        .args(&line[1..])
        .args([CLIENTS as u64, times.warmup, times.seconds].map(|number| number.to_string()))
        .env("TRIUMVIR_REPLICAS", replicas.join(","))
        .env(
            "TRIUMVIR_CREDENTIALS",
            cluster.issue(Role::Client, package)?,
        )
        .env("PGHOST", server.address().ip().to_string())
        .env("PGPORT", server.address().port().to_string())
        .env("PGUSER", "postgres")
        .output()
        .await?;
    ensure!(output.status.success(), "{package}: {output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}
