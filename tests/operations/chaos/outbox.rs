//! `triumvir chaos --outbox`.

use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use triumvir_testkit::{Postgres, Redis};
use triumvir_tests::{CommandOutput, run};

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
