//! Data directories of feature level 10: one revocation is in a snapshot, and one in the log behind it.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::put;
use triumvir_testkit::{Cluster, Encryption};
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, System, replicas, wait};
use triumvir_transport::Role;

use super::recorded::{self, Network};
use super::{file, setup, to_record};

const RELEASES: [&str; 3] = ["level-10", "ebf3a2f2", "c0bf932b"];

/// Only an encrypted cluster knows its callers. The data does not depend on the CA.
async fn cluster(setup: Setup) -> anyhow::Result<Cluster> {
    let mut cluster = recorded::cluster(setup, Network::Revocations).await?;
    cluster.set_encryption(Encryption::Required);
    Ok(cluster)
}

async fn write(archive: &Path) -> anyhow::Result<()> {
    let cluster = cluster(setup().replicas_with(&["--raft-snapshot-every-entries", "10"])).await?;
    let mut system = recorded::begin(cluster).await?;
    system
        .run(&["access", "revoke", "bob", "--because", "has left"])
        .await?;
    for _ in 0..20 {
        system
            .client
            .transaction()
            .at(PARTICIPANTS[0], put("filler", "x"))
            .commit()
            .await?;
    }
    system
        .run(&["access", "revoke", "--certificate", "a1"])
        .await?;
    system.wait_settled().await?;
    system.cluster.kill_all(&replicas()).await?;
    recorded::pack(&system.cluster, archive)
}

async fn open(archive: &Path) -> anyhow::Result<()> {
    let mut cluster = cluster(setup()).await?;
    recorded::unpack(archive, &cluster)?;
    let bob = cluster
        .issue(Role::Operator, "bob")?
        .to_string_lossy()
        .into_owned();
    let first = cluster.slot(&FIRST)?.address().to_string();
    // Alone, a replica has only its data directory.
    cluster.restart(&FIRST)?;
    wait("bob to be refused", async || {
        let asked =
            triumvir_tests::run(&["access", "whoami", "--replicas", &first, "--tls", &bob]).await?;
        ensure!(asked.status != Some(0), "{asked:?}");
        Ok(asked
            .stderr
            .contains("revoked bob")
            .then_some(())
            .ok_or(asked))
    })
    .await?;
    recorded::start(&mut cluster, &[FIRST]).await?;
    let listed = System::of(cluster)?.run(&["access", "list"]).await?;
    let listed: serde_json::Value = serde_json::from_str(&listed.stdout)?;
    let [bob, certificate] = [0, 1].map(|at| &listed["revocations"][at]);
    ensure!(
        bob["because"] == "has left" && certificate["certificate"] == "A1",
        "{listed}"
    );
    Ok(())
}

/// Proves: this program refuses those whom an earlier one has revoked.
#[tokio::test(flavor = "multi_thread")]
async fn directories_with_revocations_of_a_release_open() -> anyhow::Result<()> {
    if let Some(archive) = to_record("revocations.tar.gz") {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, "revocations.tar.gz"))
            .await
            .context(release)?;
    }
    Ok(())
}
