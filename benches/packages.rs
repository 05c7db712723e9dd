//! Compares the packages for Go and Node.js with the Rust client. They take turns on one cluster, over mTLS.

use std::path::Path;

use anyhow::ensure;
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::process::Command;
use triumvir_testkit::{Cluster, Postgres};
use triumvir_transport::Role;

use crate::closed_loop::{self, Times};
use crate::databases::{DATABASES, client_of, server};
use crate::{Application, cluster, median};

const CLIENTS: usize = 16;
/// Each package's directory, and the command line of its program there.
const PACKAGES: [(&str, &[&str]); 2] = [
    ("go", &["go", "run", "../../benches/go/order.go"]),
    ("node", &["node", "../../benches/node/order.mjs"]),
];

#[derive(clap::Args)]
pub(crate) struct Args {
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u8).range(1..))]
    pairs: u8,
    #[command(flatten)]
    times: Times,
}

pub(crate) async fn run(triumvir: &Path, args: &Args) -> anyhow::Result<Value> {
    let server = server(CLIENTS).await?;
    let cluster = cluster(triumvir, &server, &DATABASES, false).await?;
    let client = client_of(&cluster)?;
    let (mut rust, mut rates) = (Vec::new(), [Vec::new(), Vec::new()]);
    for pair in 0..usize::from(args.pairs) {
        // Rust runs between the two, so that it is a neighbour of each.
        let [before, after] = [pair % 2, 1 - pair % 2];
        rates[before].push(rate(PACKAGES[before], &cluster, &server, args.times).await?);
        let applications =
            (0..CLIENTS).map(|number| Application::connect(number, &server, &client));
        rust.push(
            closed_loop::run(try_join_all(applications).await?, args.times)
                .await?
                .per_second,
        );
        rates[after].push(rate(PACKAGES[after], &cluster, &server, args.times).await?);
    }
    let [go, node] = rates.map(|rates| {
        let ratios: Vec<_> = rates
            .iter()
            .zip(&rust)
            .map(|(own, rust)| (100.0 * own / rust).round() / 100.0)
            .collect();
        json!({ "per_second": median(rates), "ratios": ratios, "median_ratio": median(ratios) })
    });
    Ok(json!({ "rust": { "per_second": median(rust) }, "go": go, "node": node }))
}

async fn rate(
    (package, line): (&str, &[&str]),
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
