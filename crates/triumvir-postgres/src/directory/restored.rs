//! Notices a database that was restored from a copy or a dump, and names the committed transactions that it may lack.
//!
//! The database has a note up to when it is complete, which copies and dumps take along. The data directory remembers the
//! last note, and in which database it was. A journal in the database goes back with the data, and the cluster notices that.

use std::sync::atomic::Ordering::Relaxed;
use std::time::SystemTime;

use redb::{ReadableTable as _, TableDefinition, TableError};
use triumvir_participant::{StorageError, TxnId, Write, Writes};
use triumvir_wire::v1::PostgresBranch;

use crate::adapter::PostgresAdapter;
use crate::branches::{Branches, millis};
use crate::connect::name_lock::Session;
use crate::orphans::inherited;
use crate::orphans::last_cluster;

/// A [`Note`].
const NOTE: TableDefinition<'_, (), (u64, u32, u64)> = TableDefinition::new("postgres_note");

/// If the latest transactions are there, so are the earlier ones.
const LATEST: usize = 1000;

/// The last note that the data directory remembers: the server's system identifier, the id of the database, and up to when
/// it was complete, in milliseconds since the Unix epoch. 0 if there is no note in this database yet.
type Note = (u64, u32, u64);

/// Raises an alarm for each committed transaction that the database may lack. Remembers in which database the adapter
/// works now.
pub(crate) async fn report(
    adapter: &PostgresAdapter,
    session: &Session,
    writes: &Writes,
) -> anyhow::Result<()> {
    if session.facts.has_journal {
        return Ok(());
    }
    *adapter.noted.lock().await = None;
    let lent = adapter.frame.questioner(session).await?;
    let complete = last_cluster::noted(&lent.connection, &adapter.names).await?;
    lent.give_back();
    let (system, database) = here(session);
    let before = last(&adapter.branches)?;
    let is_same = before.is_none_or(|(one, other, _)| (one, other) == (system, database));
    let noted = before.map_or(0, |(.., noted)| noted);
    let is_same_timeline = inherited::complete_since(adapter, session).is_some();
    let lacks = match complete {
        // After a failover, the timeline tells it more exactly.
        Some(complete) if !is_same || complete < noted && is_same_timeline => adapter
            .branches
            .among_committed(usize::MAX, |branch| branch.committed_millis > complete)?,
        None if !is_same && !adapter.branches.among_committed(1, |_| true)?.is_empty() => {
            let why = "the database was created again, and nothing in it says how old its data is";
            tracing::error!("ALARM: {why}. Compare it with the other databases");
            adapter.frame.cluster.report_loss(why, []).await;
            Vec::new()
        }
        _ if is_same_timeline => behind(adapter, session)?,
        _ => Vec::new(),
    };
    inherited::report(adapter, lacks, "was restored").await?;
    if !is_same || before.is_none() {
        writes.force(remember((system, database, 0))).await?;
    }
    Ok(())
}

/// The transactions that were committed at a later position of the server's log than the present one. This finds what was
/// committed after the last note, unless the server has written as much again.
fn behind(
    adapter: &PostgresAdapter,
    session: &Session,
) -> Result<Vec<(TxnId, PostgresBranch)>, StorageError> {
    let facts = &session.facts;
    let is_behind = |branch: &PostgresBranch| {
        let before = branch.committed_millis < session.since_millis;
        // Positions in the log of a former server say nothing about this one.
        let here = (branch.system, branch.timeline) == (facts.system, facts.timeline);
        before && here && branch.position > facts.position
    };
    let behind = |latest| adapter.branches.among_committed(latest, is_behind);
    match behind(LATEST)?.is_empty() {
        true => Ok(Vec::new()),
        false => behind(usize::MAX),
    }
}

/// Whether a restore is why the committed `branch` is prepared again, and not a failover. The other databases may have been
/// restored, too, so that nobody else has the transaction any more.
pub(crate) fn has_brought_back(session: &Session, branch: &PostgresBranch) -> bool {
    if session.facts.has_journal {
        return false;
    }
    if session.facts.timeline != branch.timeline {
        return session.facts.restored;
    }
    // A server fsyncs every `COMMIT PREPARED`, so this is a copy of its files, such as a snapshot of its volume. What was
    // committed in this session can only have been listed just before its commit.
    !branch.inherited && branch.committed_millis < session.since_millis
}

/// The server and the database of a session.
fn here(session: &Session) -> (u64, u32) {
    (session.facts.system, session.facts.database_id)
}

fn remember(note: Note) -> Write {
    Write::new(32, move |write| write.insert(NOTE, (), note))
}

fn last(branches: &Branches) -> Result<Option<Note>, StorageError> {
    let read = branches.database.read()?;
    match read.open_table(NOTE) {
        Ok(table) => Ok(table.get(())?.map(|note| note.value())),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Notes in the database up to when it is complete, if something was committed since the last note.
pub(crate) async fn note(adapter: &PostgresAdapter, session: &Session, writes: &Writes) {
    // Until then, the former note has not been read.
    let Some(mark) = adapter
        .mark_in(session)
        .filter(|_| !session.facts.has_journal)
    else {
        return;
    };
    let mut last = adapter.noted.lock().await;
    let latest = Some(adapter.branches.last_commit.load(Relaxed));
    if *last == latest {
        return;
    }
    // What has this time or an earlier one is committed in the database already.
    let until = millis(SystemTime::now());
    let noted = async {
        let lent = adapter.frame.questioner(session).await?;
        last_cluster::note(&lent.connection, &adapter.names, mark, until).await?;
        lent.give_back();
        let (system, database) = here(session);
        writes.force(remember((system, database, until))).await?;
        anyhow::Ok(())
    };
    match noted.await {
        Ok(()) => *last = latest,
        Err(error) => tracing::debug!(%error, "cannot note up to when the database is complete"),
    }
}
