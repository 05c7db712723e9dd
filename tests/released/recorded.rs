//! Clusters whose data directories are recorded in an archive.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;

use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::json;
use triumvir_testkit::{Cluster, PortLease, ProcessName};
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, System, wait};

use super::ABORTED;

/// The third byte of a cluster's loopback addresses. Its data contains them, so each test needs its own.
#[derive(Clone, Copy)]
pub(super) enum Network {
    BeforeSagas = 4,
    Directories = 5,
    Journals = 6,
    Backups = 7,
    Flows = 8,
    Revocations = 9,
    Outboxes = 10,
    Markers = 11,
    Outcomes = 12,
    Votes = 13,
    Webhooks = 14,
}

/// A cluster of which no process runs yet. Only one can run in a network at a time.
pub(super) async fn cluster(setup: Setup, network: Network) -> anyhow::Result<Cluster> {
    let mut cluster = setup.without_encryption().cluster()?;
    for (host, process) in (1..).zip(processes(&cluster)) {
        let address = SocketAddrV4::new(Ipv4Addr::new(127, 0, network as u8, host), 7401);
        let lease = wait("a recorded address", async || {
            Ok(PortLease::at(address).ok_or("it is in use"))
        });
        cluster.set_address(&process, lease.await?)?;
    }
    Ok(cluster)
}

/// The replicas, and then the participants.
fn processes(cluster: &Cluster) -> Vec<ProcessName> {
    let slots = cluster.slots().iter();
    slots.map(|slot| slot.name().clone()).collect()
}

pub(super) async fn start(cluster: &mut Cluster, except: &[ProcessName]) -> anyhow::Result<()> {
    for process in processes(cluster) {
        if !except.contains(&process) {
            cluster.restart(&process)?;
        }
    }
    Ok(cluster.wait_ready().await?)
}

/// Starts a cluster that is to be recorded, and waits until it has the highest feature level of its program.
pub(super) async fn begin(mut cluster: Cluster) -> anyhow::Result<System> {
    start(&mut cluster, &[]).await?;
    let mut system = System::of(cluster)?;
    let level = system.wait_status(&FIRST).await?.feature_level_max;
    system.wait_level(level).await?;
    Ok(system)
}

/// Gives [`ABORTED`] a record. A refusal has one only with an outside resource, and a client's abort of an id that is older
/// than the cluster would expire all ids up to it.
pub(super) async fn record_abort(system: &System) -> anyhow::Result<()> {
    let take = json!({"add": {"key": "none", "delta": -1, "min": 0}});
    let parts = json!([{"at": PARTICIPANTS[0], "operations": [take]}]);
    let replica = system.cluster.slot(&FIRST)?.http_address();
    let url = format!("http://{replica}/v1/transactions/{ABORTED}/commit");
    let request = triumvir_tests::http::client()
        .post(url)
        .header("content-type", "application/json")
        .body(json!({"outside": ["refused@shop"], "parts": parts}).to_string());
    let answer = request.send().await?;
    ensure!(answer.status() == 409, "{}", answer.text().await?);
    wait("the record of the refusal", async || {
        let report = system.client.outcome(ABORTED).await?;
        Ok(report.outcome.is_some().then_some(()).ok_or(report))
    })
    .await
}

/// Packs the data directories. A participant whose journal is in a database has none.
pub(super) fn pack(cluster: &Cluster, archive: &Path) -> anyhow::Result<()> {
    let mut packed = tar::Builder::new(GzEncoder::new(File::create(archive)?, Compression::best()));
    for slot in cluster.slots().iter().filter(|slot| slot.folder().exists()) {
        let name = slot.folder().file_name().context("it has a name")?;
        packed.append_dir_all(name, slot.folder())?;
    }
    packed.into_inner()?.finish()?;
    Ok(())
}

pub(super) fn unpack(archive: &Path, cluster: &Cluster) -> anyhow::Result<()> {
    Ok(tar::Archive::new(GzDecoder::new(File::open(archive)?)).unpack(cluster.folder())?)
}
