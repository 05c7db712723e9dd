//! The state of the model of copies.

use triumvir_protocol::Decision;

/// The id of a transaction of the database. All of them are prepared under one name.
pub(crate) type Xid = u8;
pub(crate) const XIDS_MAX: u8 = 4;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct State {
    pub(crate) primary: Database,
    /// What the synchronous standby has. Only in runs with a failover.
    pub(crate) standby: Database,
    pub(crate) backup: Option<Database>,
    /// Whether the database has failed over, or was restored.
    pub(crate) is_replaced: bool,
    /// The term whose connection has the lock.
    pub(crate) holder: Option<Term>,
    /// An earlier term. Its copy has not noticed that it has lost the lock, or its statements are still on their way.
    pub(crate) former: Option<Term>,
    pub(crate) peer: Peer,
    pub(crate) record: Record,
    /// The journal's number that the cluster has recorded.
    pub(crate) number: u8,
    pub(crate) sent: Sent,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Database {
    pub(crate) row: Row,
    /// By xid.
    pub(crate) work: [Work; XIDS_MAX as usize],
    /// The journal's number. It is counted only in runs with a restore.
    pub(crate) number: u8,
}

/// The branch in the journal.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Row {
    #[default]
    Absent,
    Voted(Xid),
    /// It has promised a peer's ballot, and refuses pre-commit.
    Promised(Xid),
    /// A tombstone counts as aborted.
    Ended(Decision),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Work {
    #[default]
    Unused,
    Prepared,
    Ended(Decision),
}

/// The memory and the connections of a copy, from the moment in which it got the lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Term {
    pub(crate) phase: Phase,
    pub(crate) is_registered: bool,
    /// The durable row. `None` until the term has looked for it.
    pub(crate) row: Option<Row>,
    pub(crate) job: Job,
    /// Whether it has connections beside the one for the lock.
    pub(crate) is_connected: bool,
    /// Whether a `ROLLBACK PREPARED` for work without a live row is on its way.
    pub(crate) is_rolling_back: bool,
    /// Whether it has seen the work for its vote, and has not tried to finish it since.
    pub(crate) has_sighting: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Locked,
    SessionsEnded,
    Forced,
    Working,
    /// The cluster has refused the journal as an old copy.
    Refused,
}

/// What a term does next for the branch. Meanwhile it answers nothing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Job {
    #[default]
    Idle,
    /// Rolls back what an earlier attempt has prepared, before it runs the SQL of the request.
    Clean,
    Prepare,
    Write(Row),
    Finish(Decision, Xid),
    /// `COMMIT PREPARED` or `ROLLBACK PREPARED` is on its way.
    Finishing(Decision, Xid),
}

/// The other participant. It has a data directory.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Peer {
    #[default]
    Working,
    Voted,
    Promised,
    Ended(Decision),
}

/// What the cluster's log has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Record {
    #[default]
    Absent,
    Open,
    Ended(Decision),
    Over,
}

/// All that was ever sent. It can arrive at any later time, repeatedly, or never.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Sent {
    /// By a copy: YES, with a bit for each xid for which it was sent.
    pub(crate) yes: u8,
    /// By a copy.
    pub(crate) promise: bool,
    /// By a copy: an acknowledgement, DECIDED or COMMITTED.
    pub(crate) acceptance: bool,
    /// By a copy to the leader: COMMITTED, with the lowest number that it has carried.
    pub(crate) committed: Option<u8>,
    /// By the peer.
    pub(crate) peer_yes: bool,
    /// By the peer.
    pub(crate) fence: bool,
    /// By the leader.
    pub(crate) pre_commit: bool,
    /// By the peer or the leader, also to the client.
    pub(crate) commit: bool,
    /// By anybody, also to the client. A NO counts.
    pub(crate) abort: bool,
}

impl Database {
    pub(crate) fn work(&self, xid: Xid) -> Work {
        self.work[usize::from(xid)]
    }

    /// What is prepared under the name.
    pub(crate) fn prepared(&self) -> Option<Xid> {
        (0..XIDS_MAX).find(|xid| self.work(*xid) == Work::Prepared)
    }

    /// `PREPARE TRANSACTION`. `None` if the name is in use, or all `xids` are.
    pub(crate) fn prepare(&mut self, xids: u8) -> Option<Xid> {
        let unused = (0..xids).find(|xid| self.work(*xid) == Work::Unused);
        let xid = unused.filter(|_| self.prepared().is_none())?;
        self.work[usize::from(xid)] = Work::Prepared;
        Some(xid)
    }

    /// `COMMIT PREPARED` or `ROLLBACK PREPARED`, which know only the name. Returns whether anything was prepared.
    pub(crate) fn finish(&mut self, decision: Decision) -> bool {
        let prepared = self.prepared();
        if let Some(xid) = prepared {
            self.work[usize::from(xid)] = Work::Ended(decision);
        }
        prepared.is_some()
    }
}

impl Row {
    /// The work of a live branch.
    pub(crate) fn xid(self) -> Option<Xid> {
        match self {
            Self::Voted(xid) | Self::Promised(xid) => Some(xid),
            Self::Absent | Self::Ended(_) => None,
        }
    }
}

impl Peer {
    pub(crate) fn is_in_doubt(self) -> bool {
        matches!(self, Self::Voted | Self::Promised)
    }
}

impl Sent {
    pub(crate) fn has_yes_for(&self, xid: Xid) -> bool {
        self.yes & 1 << xid != 0
    }
}

impl State {
    /// The connection with the lock ends. A term that has not begun to work can do nothing without it.
    pub(crate) fn release_lock(&mut self) {
        let working = self.holder.take();
        let working = working.filter(|term| term.phase == Phase::Working);
        self.former = working.or(self.former);
    }

    /// The server ends all sessions of the former term, with the statements on their way.
    pub(crate) fn end_former_sessions(&mut self) {
        if let Some(term) = &mut self.former {
            (term.is_connected, term.is_rolling_back) = (false, false);
            if let Job::Finishing(decision, xid) = term.job {
                term.job = Job::Finish(decision, xid);
            }
        }
    }

    /// Another server takes the place of the primary.
    pub(crate) fn replace_primary(&mut self, database: Database) {
        (self.primary, self.is_replaced) = (database, true);
        self.release_lock();
        self.end_former_sessions();
    }
}
