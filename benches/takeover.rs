//! Loses the replica with the leader and all holders while clients commit, and measures the pause.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use triumvir_testkit::{Cluster, Postgres, ProcessName};

use crate::databases::{DATABASES, client_of, server};
use crate::{Application, cluster, median};

const CLIENTS: usize = 16;
/// So many commits come before the loss, and after it.
const COMMITS: usize = 200;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Stop the replica with SIGSTOP. Otherwise it is killed.
    #[arg(long)]
    hang: bool,
    #[arg(long, default_value_t = 30)]
    runs: usize,
}

pub(crate) async fn run(triumvir: &Path, args: &Args) -> anyhow::Result<Value> {
    let server = server(CLIENTS).await?;
    let mut cluster = cluster(triumvir, &server, &DATABASES, false).await?;
    let (mut pauses, mut confirmed) = (Vec::new(), 0);
    for _ in 0..args.runs {
        let machine = gather(&mut cluster, &server).await?;
        let (pause, rows) = lose(&mut cluster, &server, &machine, args.hang).await?;
        audit(&mut cluster, &server, &rows).await?;
        pauses.push(pause.as_secs_f64() * 1e3);
        confirmed += rows.len();
        if args.hang {
            cluster.kill(&machine).await?;
        }
        cluster.restart(&machine)?;
        cluster.wait_ready().await?;
    }
    Ok(json!({
        "longest_millis": pauses.iter().copied().fold(0.0, f64::max),
        "median_millis": median(pauses),
        "confirmed": confirmed,
    }))
}

/// Those of the databases `names` whose holder is in `replica`.
pub(crate) async fn held_by<'n>(
    cluster: &mut Cluster,
    replica: &ProcessName,
    names: &[&'n str],
) -> anyhow::Result<Vec<&'n str>> {
    let mut held = Vec::new();
    for name in names {
        held.extend((cluster.wait_holder(name).await? == *replica).then_some(name));
    }
    Ok(held)
}

/// Ends the sessions of holders until the leader has them all. Returns the leader.
async fn gather(cluster: &mut Cluster, server: &Postgres) -> anyhow::Result<ProcessName> {
    loop {
        // Holders whose session was ended have noticed it by then.
        sleep(Duration::from_millis(300)).await;
        cluster.wait_ready().await?;
        let leader = ProcessName::Replica(cluster.wait_leader().await?);
        let held = held_by(cluster, &leader, &DATABASES).await?;
        if held == DATABASES {
            return Ok(leader);
        }
        for name in DATABASES.iter().filter(|name| !held.contains(name)) {
            let end = format!(
                "select pg_terminate_backend(pid) from pg_locks join pg_database on oid = database \
                 where locktype = 'advisory' and datname = '{name}'"
            );
            server.psql("postgres", &[&end]).await?;
        }
    }
}

/// Returns the longest time without a commit, and the rows of all confirmed transactions.
pub(crate) async fn lose(
    cluster: &mut Cluster,
    server: &Postgres,
    machine: &ProcessName,
    hangs: bool,
) -> anyhow::Result<(Duration, BTreeSet<i64>)> {
    let (sender, mut commits) = mpsc::unbounded_channel();
    let (client, ends) = (client_of(cluster)?, Arc::new(AtomicBool::new(false)));
    for number in 0..CLIENTS {
        let mut application = Application::connect(number, server, &client).await?;
        let (sender, ends) = (sender.clone(), ends.clone());
        tokio::spawn(async move {
            while !ends.load(Ordering::Relaxed) {
                application.orders.row += CLIENTS as i64;
                application.stock.row = application.orders.row;
                if application.order().await.is_ok() {
                    let _ = sender.send((Instant::now(), application.orders.row));
                }
            }
        });
    }
    drop(sender);
    let mut all = Vec::new();
    while let Some(commit) = timeout(Duration::from_secs(60), commits.recv())
        .await
        .context("commits have not resumed")?
    {
        all.push(commit);
        match all.len() {
            COMMITS if hangs => cluster.pause(machine)?,
            COMMITS => drop(cluster.kill(machine).await?),
            count if count == 2 * COMMITS => ends.store(true, Ordering::Relaxed),
            _ => {}
        }
    }
    all.sort();
    let pauses = all[COMMITS - 1..2 * COMMITS]
        .windows(2)
        .map(|pair| pair[1].0 - pair[0].0);
    let pause = pauses.max().unwrap_or_default();
    Ok((pause, all.into_iter().map(|(_, row)| row).collect()))
}

/// Checks that nothing stays locked, and that both databases have the same rows, with all `confirmed` ones. Empties them.
async fn audit(
    cluster: &mut Cluster,
    server: &Postgres,
    confirmed: &BTreeSet<i64>,
) -> anyhow::Result<()> {
    let unlocked = async |_: &mut Cluster| match server
        .psql("postgres", &["select gid from pg_prepared_xacts"])
        .await
    {
        Ok(left) if left.is_empty() => Ok(()),
        left => Err(format!("{left:?}")),
    };
    cluster
        .wait_until("nothing to be prepared", unlocked)
        .await?;
    let mut found = Vec::new();
    for name in DATABASES {
        let rows = server
            .psql(
                name,
                &["select client from work order by 1", "truncate work"],
            )
            .await?;
        found.push(
            rows.lines()
                .map(str::parse)
                .collect::<Result<Vec<i64>, _>>()?,
        );
    }
    ensure!(found[0] == found[1], "the databases disagree");
    ensure!(
        confirmed.is_subset(&found.concat().into_iter().collect()),
        "a confirmed transaction is lost"
    );
    Ok(())
}
