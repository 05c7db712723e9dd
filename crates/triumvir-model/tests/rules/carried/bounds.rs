//! What a run of the model of carried votes includes, and which rule it breaks.

use super::state::{Ballot, Site, State};

/// The rules, each of which is a switch. The numbers are those of the files `v01_…` in `testdata/`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Rule {
    /// Rule 1: a vote is proved only if the work has inserted a marker under the transaction's id. That is the branch's YES.
    Marker,
    /// Rule 2: a PREPARE that was cancelled, has warned, or was not answered proves no vote.
    CleanPrepare,
    /// Rule 3: a vote is proved only if the application has seen the lock of the accepted holder. A clone lacks that lock.
    SeeLock,
    /// Rule 3: it looks for that lock after the PREPARE.
    LockAfterPrepare,
    /// Rule 3: the leader counts the vote only if that is the lock of the present holder.
    CurrentLock,
    /// Rule 4: the statements of a proved vote assert that the database has no synchronous standby server.
    VoteWithoutStandby,
    /// Rule 4: so does the commit.
    CommitWithoutStandby,
    /// Rule 5: the application sends a proved or an unproved request, and never both for one id.
    OneRequest,
    /// Rule 6: a leader asks for votes only on a request whose votes do not count. It never adopts the transaction.
    NoAdoption,
    /// Rule 7: the application rolls back only before it has sent a request, or after the cluster has answered *aborted*.
    GiveUpBeforeRequest,
    /// Rule 8: it commits only after a proved request, and after the PreCommit record is applied.
    WaitForRecord,
    /// Rule 9: it commits only on the session that has prepared.
    SameSession,
    /// Rule 10: the application reports the commit after a commit of a branch has succeeded, or on the cluster's word.
    ReportAfterCommit,
    /// Rule 11: the leader records no PreCommit during a hold.
    HoldStopsRecord,
    /// Rule 11: a hold begins only when the holders have reported all earlier commits.
    HoldAwaitsMarkers,
    /// Rule 12: a holder ends the application's session before it takes a branch over.
    EndSession,
    /// Rule 12: it looks at the branch only when that session is gone.
    AwaitSessionEnd,
    /// Rule 13: a holder takes over old prepared work also while no replica answers.
    TakeOverUnasked,
    /// Rule 14: except to an unproved request, it answers NO only after it has committed a tombstone under the marker's key.
    Tombstone,
    /// Rule 14: the same holds for FORGOTTEN, because a branch without a row may be open and committed.
    TombstoneBeforeForgotten,
    /// Rule 15: it rolls back prepared work whose row in the journal says aborted, without asking the cluster.
    RefusalEndsWork,
    /// Rule 16: it deletes markers and tombstones only when the id is over.
    KeysUntilOver,
    /// Rule 17: the search for orphans commits only if the cluster says that this content is committed.
    OrphanChecksContent,
    /// Rule 17: it rolls back only if the cluster has recorded abort, and not on the answer *expired*.
    OrphanSparesExpired,
    /// Rule 18: a live or aborted row of other content is no reason to answer NO. An aborted one counts as no row.
    RivalIsNoAnswer,
    /// Rule 18: a holder that refuses other content does not roll back the carried work.
    RivalSparesWork,
    /// Rule 19: while a takeover runs, the holder ignores the requests for other content.
    TakeoverIgnoresRival,
    /// Rule 19: while a branch of other content is live, it ignores the requests for the carried content.
    LiveRivalStays,
    /// Rule 20: it never replaces the row of other content that has committed, and a database never votes READ.
    CommittedRivalStays,
    /// Rule 20: that row proves that the carried content is aborted, so the holder answers NO and rolls the work back.
    CommittedRivalEndsWork,
    /// Rule 21: a holder that joins a restored cluster does not roll back carried work that has no row.
    JoinSparesWork,
    /// Rule 22: it drops the lock that the applications of the former cluster look for.
    JoinDropsLock,
    /// Rule 22: it does so before it lists anything.
    DropBeforeList,
    /// Rule 23: it does not join with prepared work or a committed marker above the bound.
    JoinChecksBound,
    /// Rule 23: it lists the prepared work before the markers.
    WorkBeforeMarkers,
    /// Rule 24: its word that nothing is in doubt counts prepared work that has no row.
    SettledCountsWork,
    /// Rule 24: that word also counts a takeover that has not yet written its row.
    SettledCountsTakeover,
}

/// What can happen beside lost sessions, lost messages, and changes of the holder.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Event {
    /// A database gets a synchronous standby server at any time. Waits for that server are cancelled, and it takes over.
    Failover,
    /// The application works in a clone of a database.
    Clone,
    /// It works in a former primary, where a session of an earlier holder still has its lock.
    FormerPrimary,
    /// The horizon passes the id.
    Horizon,
    Hold,
    /// Somebody sends an ordinary commit request with the same id.
    Rival,
    /// The cluster is restored, and the former one goes on.
    Restore,
    /// The same, with a bound below the id.
    RestoreBelowId,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The rule that is switched off.
    pub(crate) without: Option<Rule>,
    /// How many participants there are. All are databases.
    pub(crate) databases: usize,
    pub(crate) ballot_max: Ballot,
    pub(crate) events: &'static [Event],
    /// What is down while the others try to finish. It is `None` in the run itself.
    pub(crate) outage: Option<Outage>,
}

/// What is down beside the application.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Outage {
    Nothing,
    Cluster,
    Site(usize),
}

/// For `?`: the step is possible only under this condition.
pub(crate) fn when(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl Bounds {
    pub(crate) fn breaks(&self, rule: Rule) -> bool {
        self.without == Some(rule)
    }

    pub(crate) fn has(&self, event: Event) -> bool {
        self.events.contains(&event)
    }

    pub(crate) fn sites(&self) -> std::ops::Range<usize> {
        0..self.databases
    }

    pub(crate) fn is_up(&self, at: usize) -> bool {
        self.outage != Some(Outage::Site(at))
    }

    pub(crate) fn is_cluster_up(&self) -> bool {
        self.outage != Some(Outage::Cluster)
    }

    /// Whether all participants are up, and have this property.
    pub(crate) fn all(&self, state: &State, has: impl Fn(&Site) -> bool) -> bool {
        self.sites()
            .all(|at| self.is_up(at) && has(&state.sites[at]))
    }

    /// Whether a participant that is up has this property.
    pub(crate) fn any(&self, state: &State, has: impl Fn(&Site) -> bool) -> bool {
        self.sites()
            .any(|at| self.is_up(at) && has(&state.sites[at]))
    }
}
