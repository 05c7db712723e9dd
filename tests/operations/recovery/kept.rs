//! The backups that `triumvir backup save` does not replace.

use std::fs;

use anyhow::{Context as _, ensure};
use triumvir_tests::{Setup, System, wait};

/// Starts a cluster with the same name as the others, and returns it with its id.
async fn start() -> anyhow::Result<(System, String)> {
    let system = System::start_with(Setup::clear_text().default_name()).await?;
    let probe = async || {
        let id = system.client.newest_status().await?.cluster_id;
        Ok(Some(id).filter(|id| !id.is_empty()).ok_or("no id"))
    };
    let id = wait("the cluster to have its id", probe).await?;
    Ok((system, id))
}

/// Proves: the hourly job keeps earlier backups, and replaces none of them after the replicas have lost their data.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_cluster_replaces_no_backup_of_a_lost_one() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("backup");
    let file = file.to_str().context("a path that is no text")?;
    let read = |suffix: &str| fs::read(format!("{file}{suffix}")).ok();
    let job = ["backup", "save", file, "--keep=2"];

    let ((lost, _), mut saved) = (start().await?, Vec::new());
    for _ in 0..4 {
        let output = lost.run(&job).await?;
        ensure!(output.status == Some(0), "{output:?}");
        saved.insert(0, read(""));
    }
    ensure!(["", ".1", ".2"].map(read) == saved[..3] && read(".3").is_none());
    drop(lost);

    let (empty, id) = start().await?;
    let output = empty.run(&job).await?;
    ensure!(output.status == Some(7), "{output:?}");
    ensure!(["", ".1", ".2"].map(read) == saved[..3]);
    ensure!(read(&format!(".{id}")).is_some(), "{output:?}");

    fs::remove_file(file)?;
    for _ in 0..2 {
        let output = empty.run(&job).await?;
        ensure!(output.status == Some(0), "{output:?}");
    }
    ensure!([".1", ".2"].map(read) == saved[1..3]);
    Ok(())
}
