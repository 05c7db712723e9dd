//! Reports, dumps and restore points of two databases, while writers change both.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::time::{sleep, timeout};
use triumvir_client::Client;
use triumvir_postgres::Console;
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{DEADLINE, PARTICIPANTS};

use super::accounts::{Accounts, read};

const WRITERS: u32 = 16;
/// The readers that begin their snapshots in each hold.
const READERS: u32 = 20;
/// The good holds of the readers in each round.
const HOLDS: u32 = 20;

/// Proves: no report and no dump of `triumvir snapshot` shows half a transaction, while writers go on and leaders are
/// killed. A hold whose leader is killed is not reported as good.
///
/// With `TRIUMVIR_TEST_ROUNDS=25` it prints the figures of docs/use/isolation.md.
#[tokio::test(flavor = "multi_thread")]
#[allow(clippy::print_stdout)]
async fn reports_and_dumps_show_whole_transactions() -> anyhow::Result<()> {
    let rounds = std::env::var("TRIUMVIR_TEST_ROUNDS").map_or(Ok(2), |text| text.parse());
    let rounds: u32 = rounds.context("TRIUMVIR_TEST_ROUNDS")?;
    let mut accounts = Accounts::open(WRITERS).await?;
    let client = accounts.system.client.clone();
    let mut consoles = Vec::new();
    for _ in 0..READERS {
        consoles.extend(accounts.consoles().await?);
    }
    for round in 0..rounds {
        kill_in_a_hold(&mut accounts).await?;
        // The leader dies at different steps of the dump.
        let kill_after = Duration::from_millis(50) * round;
        tokio::try_join!(report(&client, &consoles), dump(&mut accounts, kill_after))?;
    }
    accounts.wait_progress().await?;
    let (reads, kills) = (rounds * HOLDS * READERS, 2 * rounds);
    println!("{reads} reads and {rounds} dumps, none half; {kills} leaders killed");
    for (what, mut times) in [
        ("pauses", accounts.pauses()?),
        ("commits", accounts.commits()),
    ] {
        times.sort();
        let count = times.len();
        ensure!(count > 0, "no {what}");
        let (median, longest) = (times[count / 2], times[count - 1]);
        println!("{count} {what}: median {median:.1?}, longest {longest:.1?}");
    }
    Ok(())
}

/// Reads both databases until enough holds were good.
async fn report(client: &Client, consoles: &[Console]) -> anyhow::Result<()> {
    let mut good = 0;
    while good < HOLDS {
        good += u32::from(read(client, consoles).await?.is_ok());
    }
    Ok(())
}

/// Kills the leader while a hold stands. The writers must go on, and the end of the hold must fail.
async fn kill_in_a_hold(accounts: &mut Accounts) -> anyhow::Result<()> {
    let client = accounts.system.client.clone();
    let holding = async {
        loop {
            if let Ok(hold) = client.hold(PARTICIPANTS, Duration::MAX).await {
                break hold;
            }
        }
    };
    let hold = timeout(DEADLINE, holding).await.context("no hold")?;
    kill_leader(&mut accounts.system.cluster).await?;
    accounts.wait_progress().await?;
    ensure!(hold.end().await.is_err(), "a broken hold is called good");
    Ok(())
}

/// Dumps both databases, kills the leader meanwhile, and compares the dumps.
async fn dump(accounts: &mut Accounts, kill_after: Duration) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| format!("{}/{name}.sql", folder.path().display());
    let program = accounts.servers[0].program_path("pg_dump");
    let (program, to) = (program.display().to_string(), file("{at}"));
    let command = ["--", &program, "--snapshot={snapshot}", "-f", &to, "{url}"];
    let dumping = accounts.run(&["snapshot"], &command);
    let killing = async {
        sleep(kill_after).await;
        kill_leader(&mut accounts.system.cluster).await?;
        accounts.wait_progress().await
    };
    tokio::try_join!(dumping, killing)?;
    let rows = |name: &str| -> anyhow::Result<BTreeSet<String>> {
        let text = std::fs::read_to_string(file(name))?;
        let rows = text.lines().filter(|line| line.contains('\t'));
        Ok(rows.map(Into::into).collect())
    };
    let (orders, stock) = (rows("orders")?, rows("stock")?);
    let whole = orders == stock && orders.len() == WRITERS as usize;
    ensure!(whole, "{orders:?} {stock:?}");
    Ok(())
}

/// Kills the leader, and starts it again.
async fn kill_leader(cluster: &mut Cluster) -> anyhow::Result<()> {
    let leader = ProcessName::Replica(cluster.wait_leader().await?);
    cluster.kill(&leader).await?;
    cluster.restart(&leader)?;
    Ok(cluster.wait_ready().await?)
}

/// Proves: restored to a point of `triumvir backup point`, the databases have the same transactions.
#[tokio::test(flavor = "multi_thread")]
async fn a_point_has_whole_transactions() -> anyhow::Result<()> {
    let mut accounts = Accounts::open(8).await?;
    let mut restored = Vec::new();
    for server in &accounts.servers {
        // It goes on from the server's log, up to the point.
        let mut standby = server.standby().await?;
        standby.stop().await?;
        restored.push(standby);
    }
    accounts.wait_progress().await?;
    let line = ["backup", "point", "nightly", "--no-archive-check"];
    let made = accounts.run(&line, &[]).await?;
    let made: serde_json::Value = serde_json::from_str(&made)?;
    let point = made["point"].as_str().context("no point")?;
    accounts.wait_progress().await?;
    let mut found = Vec::new();
    for server in &mut restored {
        let target = [
            ("recovery_target_name", point),
            ("recovery_target_action", "promote"),
        ];
        server.configure(&target)?;
        server.restart().await?;
        let is_restored = async |_: &mut Cluster| match server
            .psql("postgres", &["select pg_is_in_recovery()"])
            .await
        {
            Ok(answer) if answer == "f" => Ok(()),
            other => Err(format!("{other:?}")),
        };
        let cluster = &mut accounts.system.cluster;
        cluster
            .wait_until("the server to reach the point", is_restored)
            .await?;
        let read = "select id, n from account order by id";
        found.push(server.psql("postgres", &[read]).await?);
    }
    ensure!(found[0] == found[1] && !found[0].is_empty(), "{found:?}");
    Ok(())
}
