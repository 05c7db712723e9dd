//! What a cluster does not do after all its replicas have lost their data.

use std::fs;

use anyhow::{Context as _, ensure};
use triumvir_client::{Code, draw_txn, prepared};
use triumvir_tests::{PARTICIPANTS, Setup, Shop, System, path, replicas, wait};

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

/// Proves: a backup of an early release is kept, because nothing in it says whether its cluster was upgraded or lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_without_a_cluster_id_is_kept() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("backup");
    let early = fs::read(path("tests/released/3045b71.backup"))?;
    fs::write(&file, &early)?;
    let (system, _) = start().await?;
    for _ in 0..2 {
        system
            .run_ok(&["backup", "save", &file.to_string_lossy()])
            .await?;
    }
    ensure!(fs::read(&file)? != early);
    ensure!(fs::read(file.with_extension("without-id"))? == early);
    Ok(())
}

/// Proves: from its first answer on, such a cluster accepts no saga, which the restore would lose.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_cluster_with_foreign_journals_starts_no_saga() -> anyhow::Result<()> {
    let setup = Setup::new().hosted(&PARTICIPANTS);
    let (mut shop, txn) = (
        Shop::open_at(setup, Shop::server(&[]).await?).await?,
        draw_txn(),
    );
    shop.prepare_both(txn).await?;
    let both = shop.client().transaction().id(txn).at("orders", prepared());
    both.at("stock", prepared()).commit().await?;
    let system = &mut shop.system;
    for replica in replicas() {
        system.cluster.kill(&replica).await?;
        system.cluster.wipe(&replica)?;
    }
    system.start_missing()?;
    let refused = system.client.sagas().start("order/1", 1).await;
    ensure!(
        refused
            .as_ref()
            .is_err_and(|one| one.code == Code::WrongCluster),
        "{refused:?}"
    );

    system.wait_trouble("stock", "TV0016").await?;
    let reset = ["journal", "reset", "stock", "--force"];
    wait("the reset", async || Ok(system.run_ok(&reset).await)).await?;
    wait("a start", async || {
        Ok(system.client.sagas().start("order/1", 1).await.map(drop))
    })
    .await
}
