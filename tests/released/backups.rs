//! Files of `triumvir backup save`. Today's program makes a cluster from them.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::{Outcome, add, put};
use triumvir_testkit::PortLease;
use triumvir_tests::{FIRST, Left, PARTICIPANTS, System, run, wait};

use super::recorded::{self, Network};
use super::{ABORTED, ENDED, TIME, file, sagas, setup, to_record};

const BEFORE_SAGAS: [&str; 1] = ["3045b71"];
const RELEASES: [&str; 3] = ["634e3262", "ebf3a2f2", "c0bf932b"];

/// Saves a cluster that has a commit, an abort, open sagas, an owed commit, and an action of an operator.
async fn write(backup: &Path) -> anyhow::Result<()> {
    let cluster = recorded::cluster(setup().default_name(), Network::Backups).await?;
    let mut system = recorded::begin(cluster).await?;
    let [orders, stock] = PARTICIPANTS;
    let sale = system.client.transaction().id(ENDED);
    let sale = sale.at(orders, put("1", "book")).at(stock, add("sold", 1));
    sale.commit().await?;
    recorded::record_abort(&system).await?;
    system.wait_settled().await?;
    // A backup has no data of participants, so the steps have no parts.
    sagas::leave(&system.client, None).await?;
    system.run_ok(&["participant", "drain", stock]).await?;
    let backup = backup.to_string_lossy();
    system.run_ok(&["backup", "save", &backup]).await?;
    Ok(())
}

/// A restore is refused while anything answers at the address of a former replica. So no other test may use them.
async fn lease_former_addresses(inspected: &str) -> anyhow::Result<Vec<PortLease>> {
    let inspected: serde_json::Value = serde_json::from_str(inspected)?;
    let mut leases = Vec::new();
    for replica in inspected["replicas"].as_array().context("no replicas")? {
        let address = replica["address"].as_str().context("no address")?.parse()?;
        let lease = wait("the address of a former replica", async || {
            Ok(PortLease::at(address).ok_or("it is in use"))
        });
        leases.push(lease.await?);
    }
    Ok(leases)
}

async fn restore(backup: &Path, has_sagas: bool) -> anyhow::Result<()> {
    let inspected = run(&["backup", "inspect", &backup.to_string_lossy()]).await?;
    ensure!(inspected.status == Some(0), "{inspected:?}");
    let _leases = lease_former_addresses(&inspected.stdout).await?;
    let mut system = System::of(setup().without_encryption().default_name().cluster()?)?;
    std::fs::create_dir_all(system.cluster.slot(&FIRST)?.folder())?;
    system.restore(Left::Backup, backup).await?;
    let ended = system.client.outcome(ENDED).await?.outcome;
    ensure!(ended == Some(Outcome::Committed), "{ended:?}");
    let aborted = system.client.outcome(ABORTED).await?.outcome;
    ensure!(matches!(aborted, Some(Outcome::Aborted(_))), "{aborted:?}");
    let status = system.run(&["cluster", "status"]).await?.stdout;
    ensure!(
        PARTICIPANTS.iter().all(|name| status.contains(name)),
        "{status}"
    );
    let audit = system.run_ok(&["cluster", "audit"]).await?.stdout;
    ensure!(audit.contains("drain"), "{audit}");
    if has_sagas {
        finish(&system).await?;
    }
    Ok(())
}

/// Goes on with the open work, as docs/run/sagas.md says.
async fn finish(system: &System) -> anyhow::Result<()> {
    sagas::check(&system.client, true).await?;
    for name in PARTICIPANTS {
        let remove = ["participant", "remove", name, "--force", TIME];
        system.run_ok(&remove).await?;
    }
    let close = ["backup", "close", "--because", "all are lost", TIME];
    system.run_ok(&close).await?;
    system.wait_new_ids().await?;
    let retry = ["saga", "retry", "--restored", "--yes", TIME];
    system.run_ok(&retry).await?;
    sagas::finish(&system.client, None).await
}

/// Proves: a cluster that is restored from the backup of an earlier release has its outcomes, participants and audit log.
/// Its sagas go on where they were, and it still owes its commits to outside resources.
#[tokio::test(flavor = "multi_thread")]
async fn backups_of_a_release_are_restored() -> anyhow::Result<()> {
    if let Some(backup) = to_record("backup") {
        write(&backup).await?;
    }
    for release in BEFORE_SAGAS.into_iter().chain(RELEASES) {
        let (backup, has_sagas) = (file(release, "backup"), RELEASES.contains(&release));
        restore(&backup, has_sagas).await.context(release)?;
    }
    Ok(())
}
