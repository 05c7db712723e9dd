//! Decides how prepared transactions without a branch must end. Also removes old markers.

mod earlier;
pub(crate) mod waiters;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use triumvir_adapter::database::{self, Database, Frame, Round, Server as _, Step, Verdict};
use triumvir_adapter::{Ending, Waits};
use triumvir_participant::{JournalledBranch, Registered, TxnId};
use triumvir_protocol::{Decision, Voters};
use triumvir_wire::v1::WaitingSession;

use crate::adapter::{Listed, MariadbAdapter};
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{Facts, MAY_NOT_RECOVER, NameLock, Session};
use crate::directory::restored;
use crate::finish::marker::{self, State};

/// How often old markers are removed.
const CLEAN_EVERY: Duration = Duration::from_secs(60);
/// For how long one round removes them. The next one goes on.
const CLEAN_MAX: Duration = Duration::from_millis(500);

const CLUSTER: &str = "the cluster's decision";
const DIRECTORY: &str = "the data directory to be usable";
const UNDONE: &str = "undone-by-the-server";

/// A prepared transaction.
type Orphan = database::Orphan<Listed>;

impl Database for MariadbAdapter {
    type Server = NameLock;
    type Found = Listed;

    fn frame(&self) -> &Frame<NameLock, Listed> {
        &self.frame
    }

    fn name(&self, txn: TxnId, _piece: &str) -> String {
        self.xids.sql(txn)
    }

    async fn prepared(
        &self,
        session: &Session,
        connection: &mut Connection,
    ) -> Result<BTreeMap<String, Orphan>, DatabaseError> {
        let mut txns = match self.recover(connection).await {
            Err(error) if session.facts.hindrance.is_some() && error.is(&MAY_NOT_RECOVER) => {
                Vec::new()
            }
            listed => listed?,
        };
        if txns.is_empty() {
            return Ok(BTreeMap::new());
        }
        let participant = &self.xids.participant;
        let committed = marker::committed(connection, participant, &txns).await?;
        txns.retain(|txn| !committed.contains(txn));
        let marked = marker::prepared(connection, participant, &txns).await?;
        if marked.len() < txns.len() {
            // Some may have ended in the meantime.
            let left = self.recover(connection).await?;
            txns.retain(|txn| marked.contains_key(txn) || left.contains(txn));
            self.survey(session, connection).await?;
        }
        let orphan = |txn: TxnId| Orphan {
            id: Some(txn),
            key: txn.as_u128(),
            ours: marked.contains_key(&txn) || !self.namesake.is_known(),
            from_request: marked.get(&txn).is_some_and(|one| one.from_request),
            owner: String::new(),
            age: marked.get(&txn).map(|one| one.age).unwrap_or_default(),
            waits: Waits::For(CLUSTER.into()),
            found: Listed {
                txn,
                is_marked: marked.contains_key(&txn),
                commit_follows: marked.get(&txn).is_some_and(|one| one.commit_follows),
                voters: marked.get(&txn).and_then(|one| one.voters),
            },
        };
        let named = txns
            .into_iter()
            .map(|txn| (self.xids.sql(txn), orphan(txn)));
        Ok(named.collect())
    }

    async fn waiting(
        &self,
        connection: &mut Connection,
    ) -> Result<Vec<(String, WaitingSession)>, DatabaseError> {
        waiters::find(self, connection).await
    }

    async fn begin_round(
        &self,
        session: &Session,
        registered: &Registered,
        found: &BTreeMap<String, Orphan>,
    ) -> anyhow::Result<()> {
        self.runners.close_waiting();
        self.inherit(found).await?;
        let prepared = found.values().map(|orphan| orphan.found.txn).collect();
        earlier::note(&self.database, &registered.writes, prepared).await?;
        let mut known = *self.known.lock();
        if !self.has_journal() && known.compared != Some(session.number) {
            let mut prepared: Vec<_> = found.values().map(|orphan| orphan.found.txn).collect();
            if session.facts.has_failed_over {
                // The other databases still have what this one lacks.
                prepared
                    .retain(|txn| restored::has_brought_back(&self.database, *txn).unwrap_or(true));
            }
            match restored::report(self, registered, prepared).await {
                Ok(()) => known.compared = Some(session.number),
                Err(error) => {
                    tracing::warn!(%error, "cannot check whether the server was restored; trying again");
                }
            }
        }
        let cleaned = known.cleaned;
        if cleaned.is_none_or(|cleaned| cleaned.elapsed() >= CLEAN_EVERY) {
            match remove_markers(self).await {
                Ok(is_done) => known.cleaned = is_done.then(Instant::now),
                Err(error) => tracing::warn!(%error, "cannot remove old markers; trying again"),
            }
        }
        *self.known.lock() = known;
        Ok(())
    }

    async fn judge(
        &self,
        round: &Round<'_, Facts>,
        _: &str,
        orphan: &Orphan,
        patient: bool,
    ) -> Verdict {
        let Listed { txn, is_marked, .. } = orphan.found;
        match is_marked {
            _ if self.branches.is_live(txn) => Verdict::Wait(CLUSTER),
            true => match judge(self, round, txn, orphan, patient).await {
                Verdict::Commit(UNDONE) if self.has_journal() => prepared_again(self, txn).await,
                commit @ Verdict::Commit(_) if !self.has_journal() => {
                    unless_restored(self, round, txn, commit)
                }
                verdict => verdict,
            },
            false if self.namesake.is_known() => {
                Verdict::Wait("the participant of the same name in another database")
            }
            false
                if matches!(
                    self.frame.journal.branch(txn),
                    Ok(JournalledBranch::Refused)
                ) =>
            {
                Verdict::RollBack("refused")
            }
            false => Verdict::LeaveToOperator(
                "it has no row in triumvir_branch, so this adapter has not prepared it. It may belong to another database of the server",
            ),
        }
    }

    async fn finish(
        &self,
        session: &Session,
        _: &str,
        orphan: &Orphan,
        decision: Decision,
    ) -> Result<Step, DatabaseError> {
        let Listed { txn, is_marked, .. } = orphan.found;
        match (is_marked, decision) {
            (false, Decision::Abort) => self.undo_unmarked(session, txn).await,
            _ => self.try_conclude(txn, decision).await,
        }
    }

    async fn probe(&self, session: &Session) -> Result<(), DatabaseError> {
        let open = NameLock::connect(&session.facts);
        self.finishers.try_keep_one(session.number, open).await?;
        let mut lent = self.frame.questioner(session).await?;
        let flush = self.survey(session, &mut lent.connection).await?;
        lent.give_back();
        flush.check()
    }

    fn call_timeout(&self) -> Duration {
        self.call_timeout
    }

    fn orphan_after(&self) -> Duration {
        self.orphan_after
    }

    fn commit_follows(&self, orphan: &Orphan) -> bool {
        orphan.found.commit_follows || orphan.found.voters.is_some()
    }

    fn voters(&self, orphan: &Orphan) -> Option<Voters> {
        orphan.found.voters
    }
}

/// Decides what to do with an orphan:
///
/// | the data directory or the cluster says | the adapter |
/// |---|---|
/// | refused or aborted | rolls back |
/// | committed | commits, [`unless_restored`] |
/// | undecided | waits. After some seconds it asks the cluster to abort the transaction if there is no record of it |
/// | no longer known | does nothing, and raises an alarm: a person must decide |
///
/// For the branch of an application, *committed* is not enough: see [`Shared::without_vote`].
///
/// It also leaves to a person what was prepared before this cluster first knew the participant's name.
async fn judge(
    adapter: &MariadbAdapter,
    round: &Round<'_, Facts>,
    txn: TxnId,
    orphan: &Orphan,
    patient: bool,
) -> Verdict {
    if let Some(verdict) = by_journal(adapter, txn) {
        return verdict;
    }
    let ending = match patient {
        true => adapter.frame.cluster.decide(txn).await,
        false => adapter.frame.cluster.ending(txn).await,
    };
    // The participant may have voted in the meantime.
    if let Some(verdict) = by_journal(adapter, txn) {
        return verdict;
    }
    match ending {
        Err(_) => Verdict::Wait("the cluster to answer"),
        Ok(Ending::Open) if orphan.from_request => Verdict::Wait(CLUSTER),
        Ok(Ending::Open) => Verdict::UNASKED,
        // As after a restore of the cluster. Without this participant's vote, nothing has committed this work.
        Ok(Ending::Expired) if earlier::is_covered(adapter, txn) => Verdict::RollBack("forgotten"),
        Ok(_) if orphan.age > round.name_age => Verdict::LeaveToOperator(
            "it is older than this participant's name in the cluster, and may belong to another cluster",
        ),
        Ok(Ending::Aborted) => Verdict::RollBack("aborted"),
        Ok(ending) if !orphan.from_request => adapter.without_vote(txn, orphan.age, ending).await,
        // The cluster would not have committed without the vote for this work.
        Ok(Ending::Committed) => Verdict::Commit("lost-data-folder"),
        Ok(Ending::Expired) => Verdict::LeaveToOperator(
            "the cluster has forgotten the transaction, and this data directory never knew it",
        ),
    }
}

/// The verdict if the data directory alone is sufficient.
fn by_journal(adapter: &MariadbAdapter, txn: TxnId) -> Option<Verdict> {
    if adapter.branches.is_live(txn) {
        return Some(Verdict::Wait(CLUSTER));
    }
    match adapter.frame.journal.branch(txn) {
        Ok(JournalledBranch::Unknown) => None,
        Ok(JournalledBranch::Live) => Some(Verdict::Wait(CLUSTER)),
        Ok(JournalledBranch::Refused) => Some(Verdict::RollBack("refused")),
        Ok(JournalledBranch::Committed) => Some(Verdict::Commit(UNDONE)),
        Err(_) => Some(Verdict::Wait(DIRECTORY)),
    }
}

/// For a branch that a journal in the database has as committed. That row came after the commit, so the server cannot
/// have undone the commit and kept the row.
async fn prepared_again(adapter: &MariadbAdapter, txn: TxnId) -> Verdict {
    match adapter.state(txn).await {
        Ok(State::Prepared(_)) => Verdict::LeaveToOperator(
            "the transaction has ended here, and this was prepared under its id afterwards",
        ),
        // It was committed during this round, which may also have removed its marker as old.
        Ok(State::Committed | State::Absent) | Err(_) => {
            Verdict::Wait("the next check of the database")
        }
    }
}

/// Leaves to a person what a restore has brought back.
fn unless_restored(
    adapter: &MariadbAdapter,
    round: &Round<'_, Facts>,
    txn: TxnId,
    commit: Verdict,
) -> Verdict {
    if adapter.known.lock().compared != Some(round.session.number) {
        return Verdict::Wait("the check whether the server was restored");
    }
    match restored::has_brought_back(&adapter.database, txn) {
        Ok(true) => Verdict::RESTORED,
        Ok(false) => commit,
        Err(_) => Verdict::Wait(DIRECTORY),
    }
}

/// Removes the markers of transactions that ended long ago. Returns false if more may be left.
async fn remove_markers(adapter: &MariadbAdapter) -> Result<bool, DatabaseError> {
    let (session, participant) = (adapter.frame.session()?, &adapter.xids.participant);
    let mut lent = adapter.frame.questioner(&session).await?;
    let is_over = |branch| {
        matches!(
            branch,
            JournalledBranch::Unknown | JournalledBranch::Refused
        )
    };
    let (began, mut is_done) = (Instant::now(), false);
    while !is_done && began.elapsed() < CLEAN_MAX {
        let mut old = marker::old(
            &mut lent.connection,
            participant,
            adapter.has_journal(),
            |txn| adapter.offered.is_over(txn),
        )
        .await?;
        if !adapter.has_journal() {
            old.retain(|txn| adapter.frame.journal.branch(*txn).is_ok_and(is_over));
        }
        if !old.is_empty() {
            marker::remove(&mut lent.connection, participant, &old).await?;
        }
        // Markers that must stay fill a part of each batch.
        is_done = old.len() < marker::REMOVED_AT_ONCE / 2;
    }
    lent.give_back();
    Ok(is_done)
}
