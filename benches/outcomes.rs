//! What many outcomes cost: fills a cluster with commits that each have a content of their own, which is the worst case.
//! Then a follower is away under load and catches up, and a backup is saved.

use std::path::Path;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde_json::{Value, json};
use triumvir_client::{Client, draw_txn, put};
use triumvir_testkit::{Cluster, ClusterConfig, ProcessName};

use crate::closed_loop::{self, Measured, Times};
use crate::{peak_megabytes, waiting_sagas};

const STORE: &str = "store";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The key-value participant needs about 600 MB of memory for each million
    #[arg(long, default_value_t = 1_000_000)]
    outcomes: u64,
    #[arg(long, default_value_t = 256)]
    clients: usize,
}

struct Writer {
    client: Client,
    key: String,
}

impl closed_loop::Client for Writer {
    async fn operate(&mut self) -> anyhow::Result<()> {
        let write = put(self.key.clone(), draw_txn().to_string());
        self.client.transaction().at(STORE, write).commit().await?;
        Ok(())
    }
}

async fn load(client: &Client, clients: usize, seconds: u64) -> anyhow::Result<Measured> {
    let writers = (0..clients).map(|number| Writer {
        client: client.clone(),
        key: number.to_string(),
    });
    closed_loop::run(writers.collect(), Times { seconds, warmup: 0 }).await
}

pub(crate) async fn run(triumvir: &Path, args: &Args) -> anyhow::Result<Value> {
    let mut config = ClusterConfig::new(triumvir).with_participants([STORE]);
    let flags = [
        format!("--outcomes-max={}", args.outcomes),
        "--retention=1day".to_owned(),
    ];
    config.replica_args.extend(flags.map(Into::into));
    let mut cluster = Cluster::start(config).await?;
    let client = waiting_sagas::patient_client(&cluster)?;
    let (mut latency, began) = (Histogram::<u64>::new(3)?, Instant::now());
    while latency.len() < args.outcomes {
        latency.add(load(&client, args.clients, 10).await?.latency)?;
    }
    let per_second = latency.len() as f64 / began.elapsed().as_secs_f64();
    let filled = peaks(&cluster)?;
    let caught_up = catch_up(&mut cluster, &client, args.clients).await?;
    let began = Instant::now();
    let backup_bytes = client.backup().await?.len();
    Ok(json!({
        "commits_per_second": per_second.round(),
        "p50_millis": latency.value_at_quantile(0.5) / 1000,
        "p999_millis": latency.value_at_quantile(0.999) / 1000,
        "max_millis": latency.max() / 1000,
        "peak_megabytes_when_full": filled,
        "seconds_to_catch_up": caught_up.as_secs_f64(),
        "seconds_for_a_backup": began.elapsed().as_secs_f64(),
        "backup_megabytes": backup_bytes / 1_000_000,
        "peak_megabytes": peaks(&cluster)?,
        "outcomes": cluster.status(&ProcessName::Replica(1)).await?.ended,
    }))
}

fn peaks(cluster: &Cluster) -> anyhow::Result<Vec<f64>> {
    let replicas = cluster.replicas();
    replicas
        .map(|slot| peak_megabytes(cluster, slot.name()))
        .collect()
}

/// How long a follower that needs a snapshot takes until it has what the leader had a moment before. The load goes on.
async fn catch_up(
    cluster: &mut Cluster,
    client: &Client,
    clients: usize,
) -> anyhow::Result<Duration> {
    let leader = cluster.wait_leader().await?;
    let [leader, away] = [leader, leader % 3 + 1].map(ProcessName::Replica);
    cluster.kill(&away).await?;
    for _ in 0..2 {
        let before = cluster.status(&leader).await?.snapshot;
        while cluster.status(&leader).await?.snapshot == before {
            load(client, clients, 5).await?;
        }
    }
    cluster.restart(&away)?;
    let began = Instant::now();
    loop {
        let target = cluster.status(&leader).await?.applied;
        load(client, clients, 1).await?;
        let status = cluster.status(&away).await;
        if status.is_ok_and(|status| status.applied >= target) {
            return Ok(began.elapsed());
        }
    }
}
