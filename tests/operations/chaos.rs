//! `triumvir chaos`: a run on a healthy cluster, refusals, and the verdict on a kept history.

mod carried;
mod half_alive;
mod kinds;
mod lost_machine;
mod outbox;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use triumvir_chaos::faults::{Damage, Role, Schedule};
use triumvir_testkit::{Postgres, ProcessName};
use triumvir_tests::{Setup, System, run};

/// Starts another participant of the cluster. `words` are its kind and its flags.
async fn add_participant(system: &mut System, name: &str, words: &[&str]) -> anyhow::Result<()> {
    let process = ProcessName::participant(name);
    let addresses = system.cluster.addresses();
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let addresses = addresses.join(",");
    system.cluster.add_slot(process.clone())?;
    let others = [
        "--name",
        name,
        "--replicas",
        &addresses,
        "--cluster",
        "testkit",
    ];
    let command = [&["participant"], words, &others].concat();
    system.cluster.set_command(&process, command)?;
    system.cluster.restart(&process)?;
    Ok(system.cluster.wait_ready().await?)
}

/// Proves: with key-value stores and a database, a run on a healthy cluster ends with a good verdict,
/// writes a report, and leaves nothing of its own at the participants.
#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_cluster_gets_a_good_verdict() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let mut system = System::start_with(Setup::new()).await?;
    let url = server.url("postgres");
    let database = ["postgres", "--allow-sql", "--url", &url];
    add_participant(&mut system, "payments", &database).await?;
    let folder = system.cluster.folder().join("chaos");
    let folder = folder.to_string_lossy();
    let line = [
        "chaos", "--watch", "--at", "orders", "--at", "stock", "--at", "payments",
    ];
    // Much longer than a stall of a process, so that every workload has commits.
    let settings = ["--for", "10s", "--keep", "--folder", &folder];
    let output = system.run(&[&line[..], &settings].concat()).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: serde_json::Value = serde_json::from_str(&output.stdout)?;
    ensure!(verdict["good"] == true, "{verdict}");
    let committed = verdict["counts"]["committed"].as_u64();
    ensure!(committed > Some(10), "{verdict}");
    let checks = verdict["checks"].as_array().context("no checks")?;
    ensure!(output.stdout.contains("every step of a saga"), "{output:?}");
    let examined = checks.iter().filter(|check| check["examined"] != 0);
    ensure!(examined.count() >= checks.len() - 1, "{verdict}");
    let page = std::fs::read_to_string(Path::new(&*folder).join("report.html"))?;
    ensure!(page.contains("</html>"), "the report is not complete");

    for participant in ["orders", "stock"] {
        let left = system.run(&["kv", "scan", "--at", participant]).await?;
        ensure!(left.stdout.is_empty(), "{participant}: {left:?}");
    }
    let tables = "select count(*) from pg_tables where schemaname = 'public'";
    let tables = server.psql("postgres", &[tables]).await?;
    ensure!(tables == "0", "{tables} tables are left");

    let again = run(&["chaos", "check", &folder]).await?;
    ensure!(again.status == Some(0), "{again:?}");
    Ok(())
}

/// Proves: a run does not begin on a cluster that is not healthy, or with participants that do not exist.
#[tokio::test(flavor = "multi_thread")]
async fn a_run_does_not_begin_on_a_cluster_that_is_not_healthy() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let line = ["chaos", "--watch", "--at", "orders", "--at"];
    let nobody = system.run(&[&line[..], &["nobody"]].concat()).await?;
    let error = nobody.expect_error(5, "TV0006", None)?;
    ensure!(error.message.contains("nobody"), "{error:?}");

    let (_, followers) = system.roles().await?;
    system.cluster.kill(&followers[0]).await?;
    let folder = system.cluster.folder().join("chaos");
    let folder = folder.to_string_lossy();
    let sick = system
        .run(&[&line[..], &["stock", "--folder", &folder]].concat())
        .await?;
    ensure!(sick.status == Some(6), "{sick:?}");
    let error = sick.error()?;
    ensure!(error.message.contains("is not healthy"), "{error:?}");
    ensure!(!Path::new(&*folder).exists(), "the run has begun");
    Ok(())
}

/// Proves: on a running cluster, the command kills a participant, which has another port afterwards, and then
/// examines what it stores. The verdict is good.
#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_is_broken_and_judged() -> anyhow::Result<()> {
    let flag = ["--allow-chaos"];
    let setup = Setup::production()
        .replicas_with(&flag)
        .participants_with(&flag);
    let mut system = System::start_with(setup).await?;
    add_participant(&mut system, "depot", &["kv"]).await?;

    let kills_the_depot = |seed: &u64| {
        let first = Schedule::new(*seed, false).next();
        first.is_some_and(|first| {
            first.kind == "kill" && first.role == Role::Participant && first.draw % 2 == 0
        })
    };
    let seed = (0..).find(kills_the_depot).context("no seed")?;
    let folder = system.cluster.folder().join("chaos");
    let (seed, folder) = (seed.to_string(), folder.to_string_lossy());
    let line = ["chaos", "--at", "depot", "--at", "orders", "--for", "12s"];
    let settings = ["--seed", &seed, "--folder", &folder];
    let output = system.run(&[&line[..], &settings].concat()).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let first = &verdict["faults"][0];
    ensure!(
        first["kind"] == "kill" && first["targets"][0] == "depot",
        "{verdict}"
    );
    let left = system.run(&["kv", "scan", "--at", "depot"]).await?;
    ensure!(left.stdout.is_empty(), "{left:?}");
    Ok(())
}

/// Proves: if two of three replicas are lost for good, and the cluster is restored from the third, every promise is kept.
/// The fault needs a cluster that can be thrown away.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_majority_breaks_no_promise() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path().join("chaos");
    let folder = folder.to_string_lossy();
    let line = ["chaos", "--fault", "lost-majority", "--folder", &folder];
    let refused = run(&[&line[..], &["--at", "orders", "--at", "stock"]].concat()).await?;
    ensure!(refused.status == Some(2), "{refused:?}");
    // A good verdict needs a commit, and the restore can take the rest of the run.
    let begins_late = |seed: &u64| {
        let kinds = [(Damage::LostMajority, "lost majority")];
        let first = Schedule::new(*seed, false).only(&kinds).next();
        first.is_some_and(|first| first.pause > Duration::from_millis(3_900))
    };
    let seed = (0..).find(begins_late).context("no seed")?.to_string();
    let settings = ["--local", "--for", "15s", "--seed", &seed];
    let output = run(&[&line[..], &settings].concat()).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let first = &verdict["faults"][0];
    ensure!(
        first["kind"] == "lost majority" && first["ended_millis"].is_number(),
        "{verdict}"
    );
    Ok(())
}

/// Proves: work that a killed run has left prepared in a database is named before the next run begins.
#[tokio::test(flavor = "multi_thread")]
async fn prepared_work_of_a_killed_run_is_named() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let name = format!("triumvir/accounts/{}", triumvir_client::draw_txn());
    let prepare = format!("prepare transaction '{name}'");
    server
        .psql(
            "postgres",
            &["begin", "create table left_over ()", &prepare],
        )
        .await?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path().join("chaos");
    let database = format!("accounts={}", server.url("postgres"));
    let line = ["chaos", "--local", "--postgres", &database, "--folder"];
    let output = run(&[&line[..], &[&folder.to_string_lossy()]].concat()).await?;
    let error = output.error()?;
    ensure!(
        output.status == Some(5) && error.message.contains(&name),
        "{output:?}"
    );
    Ok(())
}
