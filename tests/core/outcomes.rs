//! Outcomes on the shelf. Snapshots are so frequent here that nearly all outcomes are only on disk.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use triumvir_client::{Client, Code, CommitError, Outcome, Transaction, TxnId, draw_txn, put};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Left, PARTICIPANTS, Setup, System, replicas, wait};
use triumvir_wire::versions::feature_level_max;
use triumvir_wire::{ids, v1};

/// A segment then has four outcomes.
const FLAGS: [&str; 4] = [
    "--raft-snapshot-every-entries",
    "40",
    "--raft-kept-entries",
    "5",
];

/// Whether each transaction was committed.
type Told = BTreeMap<TxnId, bool>;

async fn start(setup: Setup) -> anyhow::Result<System> {
    let mut system = System::start_with(setup.replicas_with(&FLAGS)).await?;
    system.wait_level(feature_level_max()).await?;
    Ok(system)
}

fn order(client: &Client, txn: TxnId, item: &str) -> Transaction {
    let order = client.transaction().id(txn);
    order.at(PARTICIPANTS[0], put(txn.to_string(), item))
}

/// Ends `count` transactions, of which every fifth is aborted. The first few end last, when later ids are on the shelf.
async fn end_some(client: &Client, told: &mut Told, count: usize) -> anyhow::Result<()> {
    let mut txns: Vec<_> = std::iter::repeat_with(draw_txn).take(count).collect();
    txns.rotate_left(6);
    for (number, txn) in txns.into_iter().enumerate() {
        let commits = number % 5 > 0;
        if commits {
            order(client, txn, "book").commit().await?;
        } else {
            client.abort(txn).await?;
        }
        told.insert(txn, commits);
    }
    Ok(())
}

async fn check_at(system: &System, replica: &ProcessName, told: &Told) -> anyhow::Result<()> {
    for (txn, is_committed) in told {
        let outcome = system.outcome_at(replica, *txn).await?.outcome;
        let outcome = outcome.with_context(|| format!("{replica} lacks {txn}"))?;
        ensure!((outcome == Outcome::Committed) == *is_committed, "{txn}");
    }
    Ok(())
}

async fn listed(client: &Client) -> anyhow::Result<Vec<TxnId>> {
    let mut all = Vec::new();
    loop {
        let page = client.list(true, 7, all.last().copied()).await?;
        for one in &page.transactions {
            all.push(ids::txn("txn", &one.txn)?);
        }
        if !page.more {
            return Ok(all);
        }
    }
}

/// How many outcomes a backup has in its snapshot, and how many rows of outcomes beside it.
async fn stored(client: &Client) -> anyhow::Result<(usize, usize)> {
    let file = client.backup().await?;
    let backup = v1::Backup::decode(&file[12..file.len() - 32])?;
    let (mut rest, mut rows) = (&backup.rows[..], 0);
    while let Some((key, after)) = rest.split_first_chunk()
        && let Some((value, row)) = after.split_first_chunk()
    {
        rows += usize::from(row[0] == b'O');
        rest = &row[(u32::from_be_bytes(*key) + u32::from_be_bytes(*value)) as usize..];
    }
    let state = v1::CoordinatorState::decode(backup.state)?;
    Ok((state.ended.len(), rows))
}

/// Proves: outcomes that are only on disk reach a replica that was away, and survive the death of all replicas and a restore.
/// They are listed in order, and still tell a repeated request from another one with the same id.
#[tokio::test(flavor = "multi_thread")]
async fn shelved_outcomes_survive_a_transfer_a_crash_and_a_restore() -> anyhow::Result<()> {
    let mut system = start(Setup::no_timeouts().without_encryption().default_name()).await?;
    let (client, mut told) = (system.client.clone(), Told::new());
    end_some(&client, &mut told, 80).await?;
    let away = system.roles().await?.1.remove(0);
    system.cluster.kill(&away).await?;
    end_some(&client, &mut told, 160).await?;
    system.restart_missing().await?;
    system.wait_settled().await?;
    system.wait_logged(&away, "installed a snapshot").await?;
    let (in_snapshot, rows) = stored(&client).await?;
    ensure!(in_snapshot < 100 && rows > 50, "{in_snapshot}, {rows}");

    system.cluster.kill_all(&replicas()).await?;
    system.restart_missing().await?;
    system.wait_settled().await?;
    ensure!(listed(&client).await?.iter().eq(told.keys()));
    let commits = client.list_committed(1000).await?;
    ensure!(commits.transactions.len() == told.len() / 5 * 4);
    let (old, _) = told.iter().find(|(_, is)| **is).context("no commit")?;
    order(&client, *old, "book").commit().await?;
    let other = order(&client, *old, "lamp").commit().await;
    ensure!(
        matches!(&other, Err(CommitError::Refused(why)) if why.code == Code::IdInUse),
        "{other:?}"
    );

    let backup = system.cluster.folder().join("backup");
    std::fs::write(&backup, client.backup().await?)?;
    let mut others = replicas();
    others.retain(|replica| *replica != away);
    system.cluster.kill_all(&others).await?;
    check_at(&system, &away, &told).await?;
    system.lose_all(Left::Backup, &backup).await?;
    check_at(&system, &FIRST, &told).await?;
    let (_, restored_rows) = stored(&client).await?;
    ensure!(restored_rows > 50, "{restored_rows}");
    check_at(&system, &FIRST, &told).await
}

/// Proves: the rows of forgotten outcomes leave the disk, and the others stay.
#[tokio::test(flavor = "multi_thread")]
async fn forgotten_outcomes_leave_the_shelf() -> anyhow::Result<()> {
    let mut system = start(Setup::no_timeouts().replicas_with(&["--outcomes-max", "60"])).await?;
    let client = system.client.clone();
    for _ in 0..20 {
        end_some(&client, &mut Told::new(), 15).await?;
    }
    system.wait_settled().await?;
    wait("the rows to go", async || {
        end_some(&client, &mut Told::new(), 6).await?;
        let (_, rows) = stored(&client).await?;
        Ok((rows < 30).then_some(()).ok_or(rows))
    })
    .await?;
    let mut newest = Told::new();
    end_some(&client, &mut newest, 40).await?;
    system.wait_settled().await?;
    stored(&client).await?;
    check_at(&system, &FIRST, &newest).await
}
