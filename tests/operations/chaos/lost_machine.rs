//! `triumvir chaos --fault lost-machine`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use triumvir_chaos::faults::{Damage, Schedule};
use triumvir_testkit::Postgres;
use triumvir_tests::{run, run_for};

const LINE: [&str; 3] = ["chaos", "--fault", "lost-machine"];

/// Runs the command with these `settings`. The verdict must be good. Returns the losses in it.
async fn losses(server: &Postgres, settings: &[&str]) -> anyhow::Result<Vec<Value>> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path().join("chaos");
    let ledger = format!("ledger={}", server.url("postgres"));
    let own = ["--local", "--participant", &ledger, "--folder"];
    let folder = folder.to_string_lossy();
    let line = [&LINE[..], &own, &[&folder], settings].concat();
    let output = run_for(Duration::from_secs(500), &line).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: Value = serde_json::from_str(&output.stdout)?;
    let faults = verdict["faults"].as_array().context("no faults")?.iter();
    let losses = faults.filter(|fault| fault["kind"] == "lost machine");
    let losses: Vec<_> = losses.cloned().collect();
    let is_measured =
        |loss: &Value| loss["stop_millis"].is_array() && loss["targets"][1].is_string();
    ensure!(losses.iter().all(is_measured), "{verdict}");
    let mut checks = verdict["checks"].as_array().into_iter().flatten();
    let check = checks.find(|check| check["claim"].to_string().contains("machine is lost"));
    ensure!(
        check.is_some_and(|check| check["examined"] == losses.len()),
        "{verdict}"
    );
    let prepared = ["select count(*) from pg_prepared_xacts"];
    ensure!(server.psql("postgres", &prepared).await? == "0");
    Ok(losses)
}

/// A seed whose first loss comes early.
fn seed(freezes: bool) -> anyhow::Result<String> {
    let fits = |seed: &u64| {
        let kinds = [(Damage::LostMachine, "lost machine")];
        let first = Schedule::new(*seed, false).only(&kinds).next();
        first.is_some_and(|first| {
            first.pause.as_millis() < 1_100 && (first.draw % 2 == 1) == freezes
        })
    };
    Ok((0..).find(fits).context("no seed")?.to_string())
}

/// Proves: the replica that leads and is the holder of a database is frozen for good. The verdict says that commits
/// resumed without it, and when, and that nothing is lost or locked. Without a database, or on a running cluster, the
/// fault is refused.
#[tokio::test(flavor = "multi_thread")]
async fn postgres_goes_on_without_the_machine_of_leader_and_holder() -> anyhow::Result<()> {
    for elsewhere in [&["--local"][..], &["--at", "orders", "--at", "stock"]] {
        let refused = run(&[&LINE[..], elsewhere].concat()).await?;
        ensure!(refused.status == Some(2), "{refused:?}");
        ensure!(refused.error()?.message.contains("a lost machine needs"));
    }
    let server = Postgres::start(&[]).await?;
    let settings = ["--for", "1s", "--rate", "50", "--seed", &seed(true)?];
    let losses = losses(&server, &settings).await?;
    ensure!(
        losses.len() == 1 && losses[0]["role"] == "(frozen)",
        "{losses:?}"
    );
    Ok(())
}

/// Proves: the same for a kill, repeatedly, with two databases, and beside other faults. Each run discards the journals of
/// the one before.
#[tokio::test(flavor = "multi_thread")]
async fn soak_postgres_goes_on_after_each_lost_machine() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    server.psql("postgres", &["create database depot"]).await?;
    let depot = format!("depot={}", server.url("depot"));
    let two = ["--participant", &depot, "--for", "40s"];
    let first = losses(&server, &[&two[..], &["--seed", &seed(false)?]].concat()).await?;
    ensure!(first[0]["role"] == "(killed)", "{first:?}");
    // Every kind comes before any is repeated, and none lasts more than eight seconds.
    let others = ["--fault", "partition", "--fault", "kill", "--for", "90s"];
    losses(&server, &others).await?;
    Ok(())
}
