//! Decides how prepared transactions without a branch must end.

pub(crate) mod candidates;
pub(crate) mod inherited;
pub(crate) mod last_cluster;
pub(crate) mod waiters;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio_postgres::error::SqlState;
use triumvir_adapter::database::{Database, Frame, Round, Step, Verdict};
use triumvir_adapter::{End, Ending};
use triumvir_client::TxnId;
use triumvir_participant::{JournalledBranch, Registered};
use triumvir_protocol::Decision;
use triumvir_wire::document::prepared::COMMIT_FOLLOWS;
use triumvir_wire::v1::{PostgresBranch, WaitingSession};

use crate::adapter::PostgresAdapter;
use crate::branches::millis;
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{Facts, NameLock, Session};
use crate::directory::restored;
use crate::finish::Fate;
use crate::name::Names;
use crate::orphans::candidates::{Listed, Orphan, look};
use crate::orphans::last_cluster::Alone;
use crate::vote::uncovered;

/// The adapter does not ask the cluster about orphans that are younger than this, because most of them are just being
/// committed.
const FRESH: Duration = Duration::from_secs(1);

impl Database for PostgresAdapter {
    type Server = NameLock;
    type Found = Listed;

    fn frame(&self) -> &Frame<NameLock, Listed> {
        &self.frame
    }

    fn name(&self, txn: TxnId, piece: &str) -> String {
        self.names.name(txn, piece)
    }

    async fn prepared(
        &self,
        session: &Session,
        connection: &mut Connection,
    ) -> Result<BTreeMap<String, Orphan>, DatabaseError> {
        look(&self.names, session, connection).await
    }

    async fn locks(
        &self,
        connection: &mut Connection,
        found: &BTreeMap<String, Orphan>,
    ) -> Result<BTreeMap<String, Vec<String>>, DatabaseError> {
        waiters::locks(connection, found).await
    }

    async fn waiting(
        &self,
        connection: &mut Connection,
    ) -> Result<Vec<(String, WaitingSession)>, DatabaseError> {
        waiters::find(connection).await
    }

    async fn begin_round(
        &self,
        session: &Session,
        registered: &Registered,
        found: &BTreeMap<String, Orphan>,
    ) -> anyhow::Result<()> {
        if self
            .alone()
            .is_none_or(|alone| alone.session != session.number)
        {
            let marked = self.mark(session, registered).await.inspect_err(|error| {
                tracing::warn!(%error, "cannot check whether another cluster uses this participant's name");
            });
            let (mark, since) = marked.ok().unzip();
            restored::report(self, session, &registered.writes).await?;
            let alone = Alone {
                session: session.number,
                since: since.unwrap_or(0),
                mark,
            };
            *self.alone.lock() = Some(alone);
        }
        inherited::run(self, session, &registered.writes, found).await?;
        restored::note(self, session, &registered.writes).await;
        Ok(())
    }

    async fn judge(
        &self,
        round: &Round<'_, Facts>,
        name: &str,
        orphan: &Orphan,
        patient: bool,
    ) -> Verdict {
        let verdict = match orphan.ours {
            true => judge(self, round, patient, orphan).await,
            false => judge_other(self, name, patient).await,
        };
        if let Verdict::RollBack(_) | Verdict::Commit(_) = verdict
            && !orphan.found.found.may_finish
        {
            return Verdict::LeaveToOperator(
                "another role prepared it: GRANT that role to the adapter's login role",
            );
        }
        let told = match verdict {
            Verdict::RollBack(SECOND_COPY) => Some(uncovered::COPY),
            Verdict::RollBack(NEVER_VOTED_ON) => Some(uncovered::NOT_NAMED),
            _ => None,
        };
        if let (Some(txn), Some(how)) = (orphan.found.txn, told) {
            self.frame.cluster.report_undone(txn, how).await;
        }
        verdict
    }

    async fn finish(
        &self,
        session: &Session,
        name: &str,
        orphan: &Orphan,
        decision: Decision,
    ) -> Result<Step, DatabaseError> {
        match self
            .finish_listed(session, name, &orphan.found.found, decision)
            .await
        {
            Err(error) if error.is(&SqlState::UNDEFINED_OBJECT) => {
                let how = format!("'{name}' has ended in the meantime");
                Ok(Step::End(End::Otherwise(how)))
            }
            finished => finished.map(|()| Step::End(End::AsDecided)),
        }
    }

    async fn probe(&self, session: &Session) -> Result<(), DatabaseError> {
        let finishes = self.finishers.keep_one(session).await;
        // This opens the connection for votes.
        self.look(TxnId::from_u128(0)).await.and(finishes)
    }

    fn call_timeout(&self) -> Duration {
        self.config.call_timeout
    }

    fn orphan_after(&self) -> Duration {
        self.config.orphan_after
    }

    fn commit_follows(&self, orphan: &Orphan) -> bool {
        orphan.found.found.piece == COMMIT_FOLLOWS
    }
}

impl PostgresAdapter {
    fn alone(&self) -> Option<Alone> {
        *self.alone.lock()
    }

    /// The id of the mark, if it was set in this session.
    pub(crate) fn mark_in(&self, session: &Session) -> Option<u32> {
        self.alone()
            .filter(|alone| alone.session == session.number)?
            .mark
    }

    /// See [`last_cluster::set`].
    async fn mark(
        &self,
        session: &Session,
        registered: &Registered,
    ) -> Result<(u32, u64), DatabaseError> {
        let lent = self.frame.questioner(session).await?;
        let cluster = millis(registered.name_since);
        let set = last_cluster::set(&lent.connection, &self.names, cluster).await?;
        lent.give_back();
        Ok(set)
    }
}

/// Decides what to do with an orphan:
///
/// | the cluster says | the data directory says | the adapter |
/// |---|---|---|
/// | aborted | nothing | rolls back, if the transaction was prepared after this cluster first knew the participant's name |
/// | committed, or no longer known | committed, with the same id in the database | commits again: a failover has undone the commit |
/// | the same, after a restore to a chosen point | the same | does nothing: perhaps no other database has the transaction any more |
/// | committed | committed, with another id, which the database has committed | rolls back: it is a second copy |
/// | committed, and waits for this participant | nothing: the directory was lost | commits |
/// | committed, or no longer known | no vote, and its records are complete since before the transaction was prepared | rolls back |
/// | anything else | | does nothing, and raises an alarm: a person must decide |
async fn judge(
    adapter: &PostgresAdapter,
    round: &Round<'_, Facts>,
    patient: bool,
    orphan: &Orphan,
) -> Verdict {
    let session = round.session;
    // Since when no other cluster has used the name.
    let alone = adapter.alone().map_or(0, |alone| alone.since);
    let prepared = orphan.found.prepared_millis;
    let complete = inherited::complete_since(adapter, session);
    let complete = complete.is_some_and(|complete| complete.max(alone) < prepared);
    let Some(txn) = orphan.found.txn else {
        return match patient && complete {
            true => Verdict::RollBack("unknown-name"),
            false => {
                Verdict::LeaveToOperator("its name is not valid, so no commit request can find it")
            }
        };
    };
    if let Some(verdict) = by_journal(adapter, txn) {
        return verdict;
    }
    let ours = orphan.age < round.name_age && prepared > alone;
    if orphan.age >= FRESH
        && let Some(verdict) =
            by_records(adapter, round, orphan, txn, (ours, complete), patient).await
    {
        return verdict;
    }
    if !patient {
        return match adapter.branches.kept(txn) {
            Ok(Some(branch)) if !branch.inherited => committed_before(session, orphan, &branch),
            _ => Verdict::UNASKED,
        };
    }
    let Ok(ending) = adapter.frame.cluster.decide(txn).await else {
        return Verdict::Wait("the cluster to answer");
    };
    // The participant may have voted on the transaction in the meantime.
    if let Some(verdict) = by_journal(adapter, txn) {
        return verdict;
    }
    let Ok(kept) = adapter.branches.kept(txn) else {
        return Verdict::Wait(DIRECTORY);
    };
    by_ending(
        adapter,
        session,
        orphan,
        ending,
        kept.as_ref(),
        ours,
        complete,
    )
    .await
}

/// Decides what to do with a prepared transaction whose name does not belong to this participant, but to one that has
/// no adapter in this database.
async fn judge_other(adapter: &PostgresAdapter, name: &str, patient: bool) -> Verdict {
    match patient
        || !adapter
            .frame
            .cluster
            .has_participant(Names::participant_of(name))
            .await
    {
        true => Verdict::LeaveToOperator(
            "no participant of this name serves this database: was it prepared under a wrong name, or does the application's URL lead to the wrong database?",
        ),
        false => Verdict::Wait(
            "the adapter of the participant in its name. If that is up, it serves another database, and the application's URL is wrong",
        ),
    }
}

/// Reasons that clients and operators must hear, too.
const SECOND_COPY: &str = "second-copy";
const NEVER_VOTED_ON: &str = "never-voted-on";
/// The same if the cluster does not know the outcome, as after its restore. Nothing says that the transaction is committed, so
/// this is no heuristic outcome.
const FORGOTTEN: &str = "forgotten";

const DIRECTORY: &str = "the data directory to be usable";

/// What work of a committed transaction waits for. No commit request will come for it.
const COMMITTED: &str = "the adapter's check: the transaction is committed";

/// The verdict for a young orphan whose transaction was committed here as `branch`. It may have been listed just before
/// its commit, so it is not finished yet.
fn committed_before(session: &Session, orphan: &Orphan, branch: &PostgresBranch) -> Verdict {
    let mut pieces = branch.pieces.iter();
    let is_same = pieces.any(|piece| piece.xid == orphan.found.found.xid);
    match is_same && restored::has_brought_back(session, branch) {
        true => Verdict::RESTORED,
        false => Verdict::Wait(COMMITTED),
    }
}

/// The verdict if the journal alone is sufficient.
fn by_journal(adapter: &PostgresAdapter, txn: TxnId) -> Option<Verdict> {
    if adapter.branches.live(txn).is_some() {
        return Some(Verdict::Wait("the cluster's decision"));
    }
    match adapter.frame.journal.branch(txn) {
        Ok(JournalledBranch::Live) => Some(Verdict::Wait("the cluster's decision")),
        Ok(JournalledBranch::Refused) => Some(Verdict::RollBack("refused")),
        Ok(JournalledBranch::Committed | JournalledBranch::Unknown) => None,
        Err(_) => Some(Verdict::Wait(DIRECTORY)),
    }
}

/// The verdict if the cluster's records are sufficient already, so that nobody needs to wait for a commit request.
/// Also stores the branch as inherited if its vote was in a lost data directory.
async fn by_records(
    adapter: &PostgresAdapter,
    round: &Round<'_, Facts>,
    orphan: &Orphan,
    txn: TxnId,
    (ours, complete): (bool, bool),
    patient: bool,
) -> Option<Verdict> {
    let recorded = adapter.frame.cluster.recorded(txn).await.ok()?;
    // The participant may have voted in the meantime, and the transaction may be committed because of that vote.
    if let Some(verdict) = by_journal(adapter, txn) {
        return Some(verdict);
    }
    let (session, writes) = (round.session, &round.registered.writes);
    let noted = inherited::inherit(adapter, session, writes, recorded, txn, &[orphan]).await;
    let Ok(kept) = noted.and_then(|()| Ok(adapter.branches.kept(txn)?)) else {
        return Some(Verdict::Wait(DIRECTORY));
    };
    match kept {
        None if ours && recorded.aborted => Some(Verdict::RollBack("aborted")),
        // The commit request did not name this participant.
        None if complete && recorded.committed => Some(Verdict::RollBack(NEVER_VOTED_ON)),
        None if recorded.committed && !patient => Some(Verdict::Wait(COMMITTED)),
        Some(branch) if branch.inherited => match adapter.frame.cluster.ending(txn).await.ok()? {
            ending @ (Ending::Committed | Ending::Aborted) => {
                Some(by_ending(adapter, session, orphan, ending, Some(&branch), ours, false).await)
            }
            Ending::Open | Ending::Expired => None,
        },
        _ => None,
    }
}

/// The verdict if it depends on the transaction's outcome, and on the data that the data directory has
/// `kept` about the branch. `ours` says that it was prepared after the cluster had registered this
/// participant's name, and `complete` that this data directory has recorded every vote since it was prepared.
async fn by_ending(
    adapter: &PostgresAdapter,
    session: &Session,
    orphan: &Orphan,
    ending: Ending,
    kept: Option<&PostgresBranch>,
    ours: bool,
    complete: bool,
) -> Verdict {
    let of_name = |branch: &'_ PostgresBranch| {
        let mut pieces = branch.pieces.iter();
        pieces
            .find(|piece| piece.name == orphan.found.found.piece)
            .cloned()
    };
    let voted = kept.is_some_and(|branch| !branch.inherited);
    let first = kept.and_then(of_name);
    let same = first
        .as_ref()
        .map(|first| first.xid == orphan.found.found.xid);
    match (ending, same) {
        (Ending::Open, _) => Verdict::Wait("the cluster's decision"),
        (Ending::Aborted, _) if !voted && ours => Verdict::RollBack("aborted"),
        (Ending::Aborted, _) => Verdict::LeaveToOperator(
            "the transaction is aborted, but this prepared transaction may belong to another cluster or was committed here",
        ),
        (Ending::Committed | Ending::Expired, Some(true))
            if kept.is_some_and(|branch| restored::has_brought_back(session, branch)) =>
        {
            Verdict::RESTORED
        }
        (Ending::Committed | Ending::Expired, Some(true)) if voted => {
            Verdict::Commit("restored-after-failover")
        }
        (Ending::Committed, Some(true)) => Verdict::Commit("lost-data-folder"),
        (Ending::Committed, Some(false)) => {
            let (Some(branch), Some(first)) = (kept, &first) else {
                return Verdict::Wait("the cluster's decision");
            };
            match adapter.fate(session, branch, first).await {
                Ok(Fate::Committed) => Verdict::RollBack(SECOND_COPY),
                Ok(Fate::InProgress) | Err(_) => Verdict::Wait("the database"),
                Ok(Fate::RolledBack | Fate::Unknown(_)) => Verdict::LeaveToOperator(
                    "the transaction is committed, but this prepared transaction is a second copy, and the first one may be lost",
                ),
            }
        }
        (Ending::Committed, None) if complete => Verdict::RollBack(NEVER_VOTED_ON),
        (Ending::Expired, None) if complete => Verdict::RollBack(FORGOTTEN),
        (Ending::Committed, None) => Verdict::LeaveToOperator(
            "the transaction is committed, but it is unknown whether this prepared transaction belongs to it",
        ),
        (Ending::Expired, _) => Verdict::LeaveToOperator(
            "the cluster has forgotten the transaction, and this data directory never knew it",
        ),
    }
}
