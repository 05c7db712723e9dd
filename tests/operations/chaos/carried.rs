//! `triumvir chaos --carry`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use triumvir_testkit::Mariadb;
use triumvir_tests::{run, run_for};

/// Runs the command with three databases in MariaDB. The verdict must be good.
async fn judged(settings: &str) -> anyhow::Result<()> {
    let (server, folder) = (Mariadb::start(&[]).await?, tempfile::tempdir()?);
    let mut line = format!(
        "chaos --local --carry --folder {} {settings}",
        folder.path().join("chaos").display()
    );
    for name in ["depot", "ledger", "sales"] {
        let columns = "id varchar(100) character set ascii collate ascii_bin primary key, number bigint, list text";
        server
            .sql(&format!(
                "create database {name}; create table {name}.triumvir_chaos ({columns})"
            ))
            .await?;
        line += &format!(" --participant {name}={}", server.url_as("root", name));
    }
    let output = run_for(
        Duration::from_secs(900),
        &line.split(' ').collect::<Vec<_>>(),
    )
    .await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: Value = serde_json::from_str(&output.stdout)?;
    let mut checks = verdict["checks"].as_array().context("no checks")?.iter();
    let carried = checks.find(|check| check["claim"].to_string().contains("carried votes"));
    ensure!(
        carried.is_some_and(|check| check["examined"].as_u64() > Some(0)),
        "{verdict}"
    );
    ensure!(server.sql("xa recover").await?.is_empty());
    Ok(())
}

/// Proves: applications that carry votes, pause and die beside other clients break no promise while processes are killed.
#[tokio::test(flavor = "multi_thread")]
async fn applications_that_carry_votes_get_a_good_verdict() -> anyhow::Result<()> {
    let refused = run(&["chaos", "--local", "--carry"]).await?;
    ensure!(
        refused.status == Some(2) && refused.error()?.message.contains("two databases"),
        "{refused:?}"
    );
    judged("--for 25s --rate 50 --fault kill").await
}

/// Proves: the same with all faults, also of a majority of the replicas.
#[tokio::test(flavor = "multi_thread")]
async fn soak_applications_carry_votes_through_all_faults() -> anyhow::Result<()> {
    judged("--for 4m --beyond-majority").await
}

/// Proves: the same across restores of the cluster.
#[tokio::test(flavor = "multi_thread")]
async fn soak_applications_carry_votes_through_lost_majorities() -> anyhow::Result<()> {
    judged("--for 2m --fault lost-majority").await
}
