//! `triumvir chaos --outbox`.

use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use triumvir_testkit::{Mariadb, Postgres, Redis};
use triumvir_tests::{CommandOutput, Setup, System, run};
use triumvir_transport::Role;

async fn table(kind: &str) -> anyhow::Result<String> {
    let table: Value = serde_json::from_str(&run(&["outbox", "table", kind]).await?.stdout)?;
    Ok(table["sql"].as_str().context("no statement")?.to_owned())
}

/// The checks of the outbox.
fn checks(output: &CommandOutput) -> anyhow::Result<Vec<Value>> {
    let verdict: Value = serde_json::from_str(&output.stdout).context(format!("{output:?}"))?;
    let checks = verdict["checks"].as_array().context("no checks")?.iter();
    let own = checks.filter(|check| check["claim"].to_string().contains("outbox"));
    Ok(own.cloned().collect())
}

/// Runs on a cluster of its own, with rows for sagas and for a list in Redis. `filter` gets the list with its newest entry first.
async fn local(server: &Postgres, folder: &Path, filter: &str) -> anyhow::Result<CommandOutput> {
    let (redis, file) = (Redis::start(&[]).await?, folder.with_extension("toml"));
    let add = r#"{"publish": [{"to": "list:chaos", "data": "{txn}"}]}"#;
    let list = format!("redis-cli -u {} lrange chaos 0 -1 | {filter}", redis.url());
    std::fs::write(
        &file,
        format!("once = true\nadd = '{add}'\nlist = '''{list} '''\n"),
    )?;
    let line = format!(
        "chaos --local --for 6s --rate 40 --fault kill --participant ledger={} --participant jobs={} --other jobs={} \
         --outbox ledger=jobs,saga.chaos --folder {}",
        server.url("postgres"),
        redis.url(),
        file.display(),
        folder.display()
    );
    run(&line.split(' ').collect::<Vec<_>>()).await
}

/// Proves: a run writes rows for a broker and for sagas, judges them, and leaves nothing of them in the database.
#[tokio::test(flavor = "multi_thread")]
async fn the_outbox_of_postgres_gets_a_good_verdict() -> anyhow::Result<()> {
    let (server, folder) = (Postgres::start(&[]).await?, tempfile::tempdir()?);
    server
        .psql("postgres", &[&table("postgres").await?])
        .await?;
    let output = local(&server, &folder.path().join("chaos"), "tac").await?;
    let checks = checks(&output)?;
    ensure!(output.status == Some(0) && checks.len() == 3, "{output:?}");
    // The starts of sagas have no order.
    let examined = |at: usize| checks[at]["examined"].as_u64();
    ensure!(examined(0) > examined(2), "{checks:?}");
    let left = "select tablename from pg_tables where tablename like 'triumvir_chaos%' \
                union select part from triumvir_outbox";
    let left = server.psql("postgres", &[left]).await?;
    ensure!(left.is_empty(), "{left}");
    Ok(())
}

/// Proves: a run does not begin without the table. Its verdict is bad if a broker loses, repeats, reorders or invents rows.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_cheats_gets_a_bad_verdict() -> anyhow::Result<()> {
    let (server, folder) = (Postgres::start(&[]).await?, tempfile::tempdir()?);
    let refused = local(&server, &folder.path().join("first"), "tac").await?;
    ensure!(
        refused.error()?.message.contains("triumvir_outbox"),
        "{refused:?}"
    );
    server
        .psql("postgres", &[&table("postgres").await?])
        .await?;
    // The first row of the first key is committed in every run.
    let cheat = "sed -e '/^outbox.*-0-1$/s/$/0000/' -e '/^outbox/p'";
    let output = local(&server, &folder.path().join("second"), cheat).await?;
    ensure!(output.status != Some(0), "{output:?}");
    let checks = checks(&output)?;
    ensure!(checks.len() == 3, "{checks:?}");
    ensure!(checks.iter().all(|check| check["wrong"] != 0), "{checks:?}");
    Ok(())
}

/// Proves: on a running cluster, a run needs the database's URL. With MySQL in place of MariaDB, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_with_mariadb_or_mysql_is_watched() -> anyhow::Result<()> {
    let server = Mariadb::start(&[]).await?;
    let create = format!(
        "create database depot; use depot; {}",
        table("mysql").await?
    );
    server.sql(&create).await?;
    let (url, outbox) = (
        server.url_as("root", "depot"),
        ["--outbox", "depot=saga.chaos"],
    );
    let setup = Setup::new()
        .database("depot", url.clone())
        .hosted(&["depot"]);
    let cluster = setup.replicas_with(&outbox).cluster()?;
    cluster.issue(Role::Client, "depot-outbox")?;
    let mut system = System::of(cluster)?;
    system.restart_missing().await?;
    let folder = system.cluster.folder().join("chaos");
    let line = format!(
        "chaos --watch --at orders --at stock --for 5s --folder {}",
        folder.display()
    );
    let line: Vec<_> = line.split(' ').chain(outbox).collect();
    let refused = system.run(&line).await?;
    ensure!(
        refused.error()?.message.contains("--outbox-url"),
        "{refused:?}"
    );
    let output = system
        .run(&[&line[..], &["--outbox-url", &url]].concat())
        .await?;
    ensure!(
        output.status == Some(0) && checks(&output)?.len() == 2,
        "{output:?}"
    );
    Ok(())
}
