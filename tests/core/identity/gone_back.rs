//! All replicas come back together without what they had committed last.

use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use triumvir_client::{Code, Outcome, TxnId};
use triumvir_testkit::{ProcessName, get};
use triumvir_tests::{FIRST, Left, Setup, System, orders, replicas, run, stock, wait};

use super::copy_files;

async fn start() -> anyhow::Result<(System, String)> {
    let system = System::start_with(Setup::clear_text().default_name()).await?;
    let id = cluster_id(&system).await?;
    Ok((system, id))
}

async fn cluster_id(system: &System) -> anyhow::Result<String> {
    let probe = async || {
        let id = system.wait_status(&FIRST).await?.cluster_id;
        Ok(Some(id).filter(|id| !id.is_empty()).ok_or("no id"))
    };
    wait("the cluster to have an id", probe).await
}

async fn commit(system: &mut System) -> anyhow::Result<TxnId> {
    let committed = system.begin_awaited().answer.await??;
    system.wait_settled().await?;
    Ok(committed.txn)
}

async fn check_not_aborted(system: &System, txn: TxnId) -> anyhow::Result<()> {
    let told = system.client.abort(txn).await?;
    ensure!(
        !matches!(told.outcome, Some(Outcome::Aborted(_))),
        "{told:?}"
    );
    ensure!(system.is_applied(txn).await?);
    Ok(())
}

/// Kills the replicas that still run.
async fn kill_replicas(system: &mut System) -> anyhow::Result<()> {
    let running = system.cluster.replicas().filter(|slot| slot.is_started());
    let running: Vec<_> = running.map(|slot| slot.name().clone()).collect();
    Ok(system.cluster.kill_all(&running).await?)
}

/// Proves: replicas that all start on old copies stop, and name the cure. The restored cluster has the same id, and does not
/// contradict the commit that the copies lack.
#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_all_start_on_old_copies_stop() -> anyhow::Result<()> {
    let (mut system, id) = start().await?;
    // A restore must find the id in each copy.
    system.commit_next().await?;
    system.wait_caught_up(2).await?;
    kill_replicas(&mut system).await?;
    let mut copies = Vec::new();
    for slot in system.cluster.replicas() {
        let copy = tempfile::tempdir()?;
        copy_files(slot.folder(), copy.path())?;
        copies.push((copy, slot.folder().to_owned()));
    }
    system.restart_missing().await?;
    let txn = commit(&mut system).await?;
    kill_replicas(&mut system).await?;
    for (replica, (copy, directory)) in replicas().iter().zip(&copies) {
        system.cluster.wipe(replica)?;
        std::fs::create_dir_all(directory)?;
        copy_files(copy.path(), directory)?;
        system.cluster.restart(replica)?;
    }

    let client = system.client.clone();
    let stopped = async || {
        let mut logs = system.cluster.replicas().map(|slot| slot.log_tail());
        let log = logs.find(|log| log.contains(Code::WentBack.as_str()));
        Ok(log.ok_or("all run"))
    };
    let log = tokio::select! {
        Ok(told) = client.abort(txn) => anyhow::bail!("the old copies answer: {told:?}"),
        log = wait("a replica to stop", stopped) => log?,
    };
    ensure!(log.contains("triumvir backup restore"), "{log}");

    kill_replicas(&mut system).await?;
    system.restore(Left::Folder, Path::new("")).await?;
    ensure!(cluster_id(&system).await? == id);
    system.commit_next().await?;
    check_not_aborted(&system, txn).await
}

/// Proves: replicas on empty directories are another cluster. Participants refuse it, running or restarted, and it does
/// not call their commit aborted. They join the cluster that is restored from a backup, which has the first id.
#[tokio::test(flavor = "multi_thread")]
async fn participants_refuse_replicas_that_all_start_empty() -> anyhow::Result<()> {
    let (mut system, id) = start().await?;
    let address = system.cluster.slot(&FIRST)?.http_address();
    let txn = commit(&mut system).await?;
    let shown: Value = serde_json::from_str(&get(address, "/v1/cluster").await?.body)?;
    let time = shown["time_millis"].as_u64().context("no time")?;
    ensure!(
        shown["id"] == id && time.abs_diff(txn.millis()) < 600_000,
        "{shown}"
    );
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup");
    let file = backup.display().to_string();
    system.run_ok(&["backup", "save", &file]).await?;
    let inspected = run(&["backup", "inspect", &file]).await?;
    ensure!(inspected.stdout.contains(&id), "{inspected:?}");

    kill_replicas(&mut system).await?;
    system.cluster.kill(&stock()).await?;
    for replica in replicas() {
        system.cluster.wipe(&replica)?;
        system.cluster.restart(&replica)?;
    }
    system
        .wait_logged(&orders(), "refusing this cluster")
        .await?;
    check_refused(&mut system, &stock()).await?;
    ensure!(cluster_id(&system).await? != id);
    let told = system.client.abort(txn).await?;
    ensure!(told.outcome.is_none(), "{told:?}");
    ensure!(system.wait_status(&FIRST).await?.participants.is_empty());
    let is_shown = async || {
        let shown = system.run_ok(&["cluster", "status"]).await?.stdout;
        Ok(shown
            .contains("belongs to another cluster")
            .then_some(())
            .ok_or(shown))
    };
    wait("the status to name the participant", is_shown).await?;

    kill_replicas(&mut system).await?;
    system.restore(Left::Backup, &backup).await?;
    system.cluster.restart(&stock())?;
    ensure!(cluster_id(&system).await? == id);
    system.commit_next().await?;
    check_not_aborted(&system, txn).await
}

async fn check_refused(system: &mut System, participant: &ProcessName) -> anyhow::Result<()> {
    system.cluster.restart(participant)?;
    system.cluster.wait_exit(participant).await?;
    let log = system.cluster.slot(participant)?.log_tail();
    ensure!(log.contains("triumvir backup restore"), "{log}");
    Ok(())
}
