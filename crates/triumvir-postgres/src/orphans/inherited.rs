//! Checks which transactions are prepared on a server before the adapter votes there. If an earlier
//! data directory was lost, the adapter may have voted on some of them, and this directory does not know
//! the votes. The check stores these transactions as *inherited* branches. It also stores the time
//! since which this directory has recorded every vote.

use std::collections::BTreeMap;
use std::time::SystemTime;

use triumvir_adapter::Recorded;
use triumvir_participant::{TxnId, Writes};
use triumvir_wire::v1::{PostgresBranch, PostgresPiece};

use crate::adapter::PostgresAdapter;
use crate::branches::{self, Complete, millis};
use crate::connect::name_lock::Session;
use crate::orphans::candidates::Orphan;

/// The time since which this directory has recorded every vote on this server and its timeline, in
/// milliseconds since the Unix epoch, by the database's clock.
pub(crate) fn complete_since(adapter: &PostgresAdapter, session: &Session) -> Option<u64> {
    let complete = adapter.branches.complete().ok()??;
    let facts = &session.facts;
    // A journal in the database has the votes of all that a failover has kept.
    let same = complete.system == facts.system
        && (complete.timeline == facts.timeline || facts.has_journal);
    same.then_some(complete.since_millis)
}

/// Stores that from now on this directory records every vote on this server and its timeline. After a
/// failover it also reports committed transactions that the server may have lost.
pub(crate) async fn run(
    adapter: &PostgresAdapter,
    session: &Session,
    writes: &Writes,
    found: &BTreeMap<String, Orphan>,
) -> anyhow::Result<()> {
    if complete_since(adapter, session).is_none() {
        match adapter.branches.complete()? {
            None => inherit_all(adapter, session, writes, found).await?,
            Some(before) if before.system == session.facts.system => {
                report_lost(adapter, session, before.timeline).await?;
            }
            Some(_) => {}
        }
        let lent = adapter.frame.questioner(session).await?;
        let query = "select (extract(epoch from clock_timestamp()) * 1000)::bigint";
        let now = lent.connection.client.query_one_scalar(query, &[]);
        let now: i64 = lent.connection.run(now).await?;
        lent.give_back();
        let complete = Complete {
            system: session.facts.system,
            timeline: session.facts.timeline,
            since_millis: now.max(0).unsigned_abs(),
        };
        writes.force(branches::put_complete(complete)).await?;
    }
    Ok(())
}

async fn inherit_all(
    adapter: &PostgresAdapter,
    session: &Session,
    writes: &Writes,
    found: &BTreeMap<String, Orphan>,
) -> anyhow::Result<()> {
    let mut by_txn = BTreeMap::<TxnId, Vec<&Orphan>>::new();
    for orphan in found.values().filter(|orphan| orphan.ours) {
        if let Some(txn) = orphan.found.txn {
            by_txn.entry(txn).or_default().push(orphan);
        }
    }
    for (txn, pieces) in by_txn {
        let recorded = adapter.frame.cluster.recorded(txn).await?;
        inherit(adapter, session, writes, recorded, txn, &pieces).await?;
    }
    Ok(())
}

/// Stores the branch as inherited if this participant has voted YES on it and the data directory does not know it.
/// If the transaction commits, the stored branch shows that the prepared work belongs to it. The
/// cluster may not show this any more: it stops waiting for the branch when an operator removes the
/// participant id that belonged to the lost data directory.
pub(crate) async fn inherit(
    adapter: &PostgresAdapter,
    session: &Session,
    writes: &Writes,
    recorded: Recorded,
    txn: TxnId,
    pieces: &[&Orphan],
) -> anyhow::Result<()> {
    let known = adapter.branches.live(txn).is_some() || adapter.branches.kept(txn)?.is_some();
    if known || !recorded.voted {
        return Ok(());
    }
    let piece = |orphan: &&Orphan| PostgresPiece {
        name: orphan.found.found.piece.clone(),
        xid: orphan.found.found.xid,
        owner: orphan.owner.clone(),
    };
    let branch = PostgresBranch {
        pieces: pieces.iter().map(piece).collect(),
        system: session.facts.system,
        timeline: session.facts.timeline,
        committed_millis: millis(SystemTime::now()),
        inherited: true,
        ..PostgresBranch::default()
    };
    tracing::warn!(%txn, "found a transaction whose vote was in a lost data directory");
    writes.force(adapter.branches.inherit(txn, &branch)).await?;
    Ok(())
}

/// Reports transactions that were committed on the former timeline and may be missing on the new
/// timeline. If such a transaction is still prepared on the new timeline, only its commit was lost,
/// and the adapter commits it again. Otherwise the server has probably lost its changes.
async fn report_lost(
    adapter: &PostgresAdapter,
    session: &Session,
    timeline: u32,
) -> anyhow::Result<()> {
    let facts = &session.facts;
    // Without `replication_url`, nobody says where exactly the new timeline begins.
    let left = facts.left_at(timeline);
    let left = left.unwrap_or_else(|| facts.began_before());
    let behind = |branch: &PostgresBranch| {
        (branch.system, branch.timeline) == (facts.system, timeline) && branch.position > left
    };
    let behind = adapter.branches.among_committed(usize::MAX, behind)?;
    report(adapter, behind, "has failed over").await
}

/// Raises an alarm for each of these transactions that is not prepared again, and reports them to the cluster.
pub(crate) async fn report(
    adapter: &PostgresAdapter,
    behind: Vec<(TxnId, PostgresBranch)>,
    why: &str,
) -> anyhow::Result<()> {
    let mut lost = Vec::new();
    for (txn, branch) in behind {
        let seen = adapter.look(txn).await?;
        let again = |piece: &PostgresPiece| seen.found.iter().any(|f| f.xid == piece.xid && f.here);
        if !branch.pieces.iter().all(again) {
            lost.push(txn);
            tracing::error!(%txn, "ALARM: the server {why} and may have lost this committed transaction");
        }
    }
    if !lost.is_empty() {
        let why = format!("the server {why}");
        adapter.frame.cluster.report_loss(&why, lost).await;
    }
    Ok(())
}
