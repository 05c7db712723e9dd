//! The tables of local steps and of `once` in PostgreSQL and in MariaDB, with the directories of their cluster. Each database
//! has four markers of which the cluster knows nothing: a result, a choice of the next step, a refusal and a compensation.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use triumvir_testkit::Cluster;
use triumvir_tests::{DEADLINE, System, replicas};
use triumvir_wire::ids;

use super::dumps::{self, application, run_application};
use super::recorded::{self, Network};
use super::servers::{DATABASES, Databases};
use super::{file, setup, to_record};

const RELEASES: [&str; 2] = ["ebf3a2f2", "c0bf932b"];

const ARCHIVE: &str = "markers.tar.gz";

/// What the application has committed under the release: the key of a saga with a function, or a message.
const RECORDED: &[&str] = &[
    "choice reserve",
    "choice charge",
    "compensation reserve",
    "compensation release",
    "refusal reserve",
    "result reserve",
    "result charge",
    "message escaped",
    "message long",
];
/// What it has left to do.
const LEFT: &[&str] = &[
    "choice ship",
    "refusal release",
    "result wrap",
    "result ship",
    "message new",
];

async fn cluster(databases: &Databases) -> anyhow::Result<Cluster> {
    let urls = DATABASES
        .map(str::to_owned)
        .into_iter()
        .zip(databases.urls());
    let setup = setup().databases(urls).hosted(&DATABASES);
    recorded::cluster(setup, Network::Markers).await
}

/// Waits until both databases have each of these effects once, and no other.
async fn wait_effects(databases: &Databases, mut wanted: Vec<&str>) -> anyhow::Result<()> {
    wanted.sort_unstable();
    let query = "select what from effects order by 1";
    databases.wait_both(query, &wanted.join("\n")).await
}

/// Kills a cluster while local steps run, lets them commit, and saves the tables and directories.
async fn write(archive: &Path) -> anyhow::Result<()> {
    let databases = Databases::start().await?;
    databases
        .each(["create table effects (what text)"; 2])
        .await?;
    let mut system = recorded::begin(cluster(&databases).await?).await?;
    for name in DATABASES {
        system.cluster.wait_holder(name).await?;
    }
    run_application(&system, &databases, &["receive", "escaped", "long"]).await?;
    system.wait_settled().await?;

    let mut worker = application(&system, &databases, &["leave"])?;
    let mut worker = worker
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut lines = BufReader::new(worker.stdout.take().context("no output")?).lines();
    let line = tokio::time::timeout(DEADLINE, lines.next_line()).await??;
    ensure!(line.as_deref() == Some("running"), "{line:?}");
    system.cluster.kill_all(&replicas()).await?;
    drop(worker.stdin.take());
    // Each of the four sagas has two steps behind it, and one also a compensation.
    databases
        .wait_both("select count(*) from triumvir_step", "9")
        .await?;
    worker.kill().await?;

    dumps::save(&databases, archive).await?;
    recorded::pack(&system.cluster, archive)
}

async fn open(archive: &Path) -> anyhow::Result<()> {
    let databases = Databases::start().await?;
    dumps::load(&databases, archive).await?;
    wait_effects(&databases, RECORDED.to_vec()).await?;
    let mut system = System::of(cluster(&databases).await?)?;
    recorded::unpack(archive, &system.cluster)?;
    dumps::start(&mut system, &[DATABASES[0]]).await?;
    for name in DATABASES {
        system.cluster.wait_holder(name).await?;
        for key in ["result", "choice", "refusal", "compensation"] {
            let saga = system
                .client
                .sagas()
                .describe(&format!("{name}/{key}"))
                .await?;
            let marked = match key {
                "compensation" => ("reserve", true),
                _ => ("charge", false),
            };
            ensure!((&*saga.step, saga.undo) == marked, "{saga:?}");
            // The attempt of the lost worker has a long lease, for which the test need not wait.
            if let Some(attempt) = ids::optional_txn("txn", &saga.txn)? {
                system.client.decide(attempt).await?;
            }
        }
    }
    tokio::try_join!(
        run_application(&system, &databases, &["finish"]),
        run_application(&system, &databases, &["receive", "escaped", "long", "new"]),
    )?;
    system.wait_settled().await?;
    wait_effects(&databases, [RECORDED, LEFT].concat()).await
}

/// Proves: a local step that has committed under a release does not run again, and its saga goes on as the marker says.
/// A message that was handled with `once` is not handled again.
#[tokio::test(flavor = "multi_thread")]
async fn markers_of_a_release_hold() -> anyhow::Result<()> {
    if let Some(archive) = to_record(ARCHIVE) {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, ARCHIVE)).await.context(release)?;
    }
    Ok(())
}
