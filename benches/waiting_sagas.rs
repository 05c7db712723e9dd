//! What waiting sagas cost: compares a cluster that has many with one that has none, in alternating pairs. Then it
//! lets many timers fire at once.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::ensure;
use futures::future::try_join_all;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use triumvir_client::{Client, ListSagasRequest, SagaPlan, SagaStep};
use triumvir_testkit::{Cluster, ClusterConfig, Postgres, ProcessName};

use crate::closed_loop::{self, Times};
use crate::databases::{DATABASES, client_of, server};
use crate::{Application, median, megabytes, takeover};

const CLIENTS: usize = 16;
const STARTERS: u64 = 1000;
/// The outcomes of the sagas' first steps would take more memory than the sagas, for an hour. With the default
/// distance between snapshots, hardly a run would have one.
const FLAGS: [&str; 3] = [
    "--sagas-max=10000000",
    "--outcomes-max=20000",
    "--raft-snapshot-every-entries=1000",
];

#[derive(clap::Args)]
pub(crate) struct Args {
    #[arg(long, default_value_t = 1_000_000)]
    sagas: u64,
    /// How many more sagas have one time for their timers
    #[arg(long, default_value_t = 100_000)]
    timers: u64,
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u8).range(1..))]
    pairs: u8,
    /// Measure only searches. The leader answers them alone, so the cluster has one replica
    #[arg(long)]
    search: bool,
    #[command(flatten)]
    times: Times,
}

/// One of the two clusters, and its figures.
struct Side {
    cluster: Cluster,
    server: Postgres,
    /// Of all runs together, so that those with a snapshot count.
    latency: Histogram<u64>,
    p99_millis: Vec<f64>,
    pause_millis: Vec<f64>,
    /// The largest replica after each run, and then after each restart.
    megabytes: Vec<f64>,
    /// How many runs had a snapshot at the leader.
    runs_with_snapshots: usize,
}

pub(crate) async fn run(triumvir: &Path, args: &Args) -> anyhow::Result<Value> {
    if args.search {
        return search(triumvir, args.sagas).await;
    }
    let mut sides = [Side::start(triumvir).await?, Side::start(triumvir).await?];
    let (client, began) = (patient_client(&sides[1].cluster)?, Instant::now());
    fill(&client, "order", args.sagas, None).await?;
    let filled = began.elapsed();
    let order = (0..usize::from(args.pairs)).flat_map(|pair| [pair % 2, 1 - pair % 2]);
    for side in order.clone() {
        sides[side].commit(args.times).await?;
    }
    for side in order {
        sides[side].kill_leader().await?;
    }
    let needed = filled.mul_f64(args.timers as f64 / args.sagas as f64);
    let fired = fire(&client, args.timers, 2 * needed + Duration::from_secs(5)).await?;
    let [without, with] = sides.map(Side::report);
    Ok(json!({
        "without": without,
        "with": with,
        "seconds_to_fill": filled.as_secs_f64(),
        "seconds_until_all_timers_have_fired": fired.as_secs_f64(),
    }))
}

/// Asks five times for the newest 100 of all keys, of a ninth, and of a few.
async fn search(triumvir: &Path, count: u64) -> anyhow::Result<Value> {
    let mut config = ClusterConfig::new(triumvir);
    config.replicas = 1;
    config.replica_args.extend(FLAGS.map(Into::into));
    let (cluster, leader) = (Cluster::start(config).await?, ProcessName::Replica(1));
    let (client, mut figures) = (patient_client(&cluster)?, Vec::new());
    fill(&client, "order", count, None).await?;
    for prefix in ["", "1", "1234"] {
        let (before, mut millis) = (megabytes(&cluster, &leader)?, Vec::new());
        for _ in 0..5 {
            let began = Instant::now();
            client.sagas().find("order", prefix, 100, None).await?;
            millis.push(began.elapsed().as_millis());
        }
        let after = megabytes(&cluster, &leader)?;
        figures.push(json!({"prefix": prefix, "millis": millis, "megabytes_before_and_after": [before, after]}));
    }
    Ok(figures.into())
}

/// The fill overloads the machine for minutes. One slow call must not end it.
pub(crate) fn patient_client(cluster: &Cluster) -> anyhow::Result<Client> {
    let replicas = cluster.addresses().into_iter().map(|one| one.to_string());
    let client = Client::builder()
        .replicas(replicas)
        .credentials(cluster.credentials());
    Ok(client.timeout(Duration::from_secs(300)).build()?)
}

async fn waiting(client: &Client, kind: &str) -> anyhow::Result<u64> {
    let kinds = client
        .sagas()
        .list(ListSagasRequest::default())
        .await?
        .kinds;
    Ok(kinds
        .iter()
        .filter(|one| one.name == kind)
        .map(|one| one.waiting)
        .sum())
}

/// Returns how late the last of `count` timers fires. They are all due after `time`.
async fn fire(client: &Client, count: u64, time: Duration) -> anyhow::Result<Duration> {
    let due = SystemTime::now() + time;
    fill(client, "timer", count, Some(due)).await?;
    while waiting(client, "timer").await? > 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(due.elapsed()?)
}

/// Starts sagas with 200 bytes of input, and takes each through one step to its wait.
async fn fill(
    client: &Client,
    kind: &str,
    count: u64,
    due: Option<SystemTime>,
) -> anyhow::Result<()> {
    let (sagas, day) = (client.sagas(), Duration::from_secs(86_400));
    let steps = [
        SagaStep::step("reserve").undo(),
        SagaStep::wait("approved").within(2 * day).otherwise(false),
        SagaStep::step("ship"),
    ];
    let plan = &SagaPlan::new(kind, steps).within(7 * day);
    let starters = (0..STARTERS).map(|first| async move {
        for key in (first..count).step_by(STARTERS as usize) {
            sagas
                .start(&format!("{kind}/{key}"), json!(format!("{key:0198}")))
                .await?;
            // A claim can return empty: after a minute, or when it was sent again during an election.
            let step = loop {
                if let Some(step) = sagas.claim(plan, day).await? {
                    break step;
                }
            };
            due.into_iter().for_each(|due| step.wake_at(due));
            step.commit(key).await?;
        }
        anyhow::Ok(())
    });
    try_join_all(starters).await?;
    let found = waiting(client, kind).await?;
    ensure!(found == count, "{found} sagas wait");
    Ok(())
}

impl Side {
    /// The adapters run apart, so that a replica's memory and its loss are its own.
    async fn start(triumvir: &Path) -> anyhow::Result<Self> {
        let server = server(CLIENTS).await?;
        let mut config = ClusterConfig::new(triumvir);
        config
            .databases
            .extend(DATABASES.map(|name| (name.to_owned(), server.url(name))));
        config.replica_args.extend(FLAGS.map(Into::into));
        Ok(Self {
            runs_with_snapshots: 0,
            cluster: Cluster::start(config).await?,
            server,
            latency: Histogram::new(3)?,
            p99_millis: Vec::new(),
            pause_millis: Vec::new(),
            megabytes: Vec::new(),
        })
    }

    async fn commit(&mut self, times: Times) -> anyhow::Result<()> {
        let client = client_of(&self.cluster)?;
        let applications =
            (0..CLIENTS).map(|number| Application::connect(number, &self.server, &client));
        let applications = try_join_all(applications).await?;
        let leader = ProcessName::Replica(self.cluster.wait_leader().await?);
        let before = self.cluster.status(&leader).await?.snapshot;
        let measured = closed_loop::run(applications, times).await?;
        self.runs_with_snapshots +=
            usize::from(self.cluster.status(&leader).await?.snapshot > before);
        self.p99_millis.push(measured.millis(0.99));
        self.latency.add(measured.latency)?;
        self.note_memory()
    }

    async fn kill_leader(&mut self) -> anyhow::Result<()> {
        let leader = ProcessName::Replica(self.cluster.wait_leader().await?);
        let (pause, _) = takeover::lose(&mut self.cluster, &self.server, &leader, false).await?;
        self.pause_millis.push((pause.as_secs_f64() * 1e3).round());
        self.cluster.restart(&leader)?;
        self.cluster.wait_ready().await?;
        // The replica catches up, and the others reconnect to it.
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.note_memory()
    }

    fn note_memory(&mut self) -> anyhow::Result<()> {
        let mut most: f64 = 0.0;
        for replica in (1..=3).map(ProcessName::Replica) {
            most = most.max(megabytes(&self.cluster, &replica)?);
        }
        self.megabytes.push(most);
        Ok(())
    }

    fn report(self) -> Value {
        json!({
            "megabytes": self.megabytes,
            "runs_with_snapshots": self.runs_with_snapshots,
            "commits": self.latency.len(),
            "p99_millis": self.latency.value_at_quantile(0.99) as f64 / 1e3,
            "p99_millis_of_each_run": self.p99_millis,
            "pause_millis_of_each_kill": self.pause_millis,
            "median_pause_millis": median(self.pause_millis),
        })
    }
}
