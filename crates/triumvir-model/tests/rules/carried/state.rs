//! The state of the model of carried votes.

use triumvir_protocol::Decision;

pub(crate) const SITES_MAX: usize = 3;

/// The coordinator has the even ballots, and the peers have the odd ones.
pub(crate) type Ballot = u8;
pub(crate) const BALLOTS: usize = 7;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct State {
    pub(crate) sites: [Site; SITES_MAX],
    pub(crate) application: Application,
    /// After a restore, this is the former cluster, which may still be running.
    pub(crate) cluster: Cluster,
    pub(crate) restore: Restore,
}

/// One participant: its database, its holder, and what that has sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Site {
    pub(crate) work: Work,
    /// Whether the work has inserted a marker and has not ended. It then holds the marker's key.
    pub(crate) holds_key: bool,
    pub(crate) unconfirmed: Unconfirmed,
    pub(crate) session: Session,
    /// What is committed under the marker's key.
    pub(crate) key: Key,

    pub(crate) vote: Vote,
    pub(crate) row: Row,
    /// How far the holder's takeover has come. Only its memory has this.
    pub(crate) seen: Option<Seen>,
    /// Whether the journal's horizon covers the id.
    pub(crate) is_past: bool,
    /// How many steps the holder has taken to join the restored cluster.
    pub(crate) join_steps: u8,
    pub(crate) has_joined: bool,
    /// Whether a live or committed row of other content was replaced. The holder then answers NO for that content.
    pub(crate) has_lost_rival: bool,
    pub(crate) sent: Sent,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Work {
    #[default]
    Open,
    Prepared,
    Committed,
    RolledBack,
}

/// The last change, if the synchronous standby server lacks it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Unconfirmed {
    #[default]
    Nothing,
    Prepare,
    Commit,
}

/// The application's session that has prepared.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Session {
    #[default]
    Open,
    /// The holder has told the server to end it. It can still run a statement.
    Ending,
    /// It has ended, or it does not matter any more.
    Gone,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Key {
    #[default]
    Free,
    Marker,
    Tombstone,
}

/// How far the application has come with the proof of a vote. This is forgotten when it sends its request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Vote {
    #[default]
    Unproved,
    /// It has seen the lock before the PREPARE, which breaks a rule.
    SawLock,
    /// The work has a marker, and the PREPARE was clean.
    Prepared,
    Proved,
}

/// What the holder has found.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Seen {
    Nothing,
    /// The work was prepared, and the application can no longer commit it.
    Fenced,
    Marker,
}

/// The branch in the journal.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Row {
    #[default]
    Absent,
    /// The branch of an ordinary request with the same id, and so with another digest. It is live until it has an outcome.
    Rival(Option<Decision>),
    Prepared {
        promised: Ballot,
        /// The last ballot at which it has accepted abort, or 0.
        accepted: Ballot,
    },
    Ended(Decision),
}

/// A message can arrive at any later time, repeatedly, or never.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Sent {
    pub(crate) yes: bool,
    /// DECIDED or COMMITTED.
    pub(crate) decided: bool,
    pub(crate) committed: bool,
    /// NO or ABORTED.
    pub(crate) aborted: bool,
    pub(crate) forgotten: bool,
    /// For each ballot that it has promised, what it had accepted then.
    pub(crate) promises: [Option<Ballot>; BALLOTS],
    /// Whether it has accepted abort at each ballot.
    pub(crate) acceptances: [bool; BALLOTS],
    /// Its word to the restored cluster that nothing is in doubt.
    pub(crate) settled: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Application {
    /// Whether it has sent the request that carries all votes.
    pub(crate) has_sent_proved: bool,
    /// Whether it has sent the request on which the leader asks the holders for their votes.
    pub(crate) has_sent_unproved: bool,
    /// Whether one of the locks that it has seen is that of an earlier holder.
    pub(crate) has_former_lock: bool,
    pub(crate) has_given_up: bool,
    /// Whether it has reported the commit without the cluster's word.
    pub(crate) has_reported: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) record: Record,
    /// The value that it has recorded at each of its ballots.
    pub(crate) values: [Option<Decision>; BALLOTS],
    pub(crate) is_past: bool,
    pub(crate) is_holding: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Record {
    #[default]
    Absent,
    /// Of the other content.
    Rival,
    Open(Ballot),
    Ended(Decision),
}

/// The cluster that was restored from a backup which lacks the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Restore {
    #[default]
    None,
    Begun,
    /// It calls the id over, or, if the id is above its bound, aborted.
    Closed,
}

impl Cluster {
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.record, Record::Open(_))
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_past && !self.is_open()
    }

    pub(crate) fn has_aborted(&self) -> bool {
        matches!(self.record, Record::Rival | Record::Ended(Decision::Abort))
    }
}

impl Application {
    /// Whether it has neither sent a request nor given up.
    pub(crate) fn is_preparing(&self) -> bool {
        !(self.has_sent_proved || self.has_sent_unproved || self.has_given_up)
    }
}

impl Row {
    /// Whether the carried content has a row here, and that has not ended.
    pub(crate) fn is_in_doubt(self) -> bool {
        matches!(self, Self::Prepared { .. })
    }

    pub(crate) fn is_live(self) -> bool {
        self.is_in_doubt() || self == Self::Rival(None)
    }
}

impl Site {
    /// The database durably commits or rolls back the work, unless that has ended.
    pub(crate) fn end_work(&mut self, outcome: Decision) {
        self.work = match (self.work, outcome) {
            (Work::Prepared, Decision::Commit) => Work::Committed,
            (Work::Open | Work::Prepared, Decision::Abort) => Work::RolledBack,
            _ => return,
        };
        if std::mem::take(&mut self.holds_key) && outcome == Decision::Commit {
            self.key = Key::Marker;
        }
        (self.session, self.unconfirmed) = (Session::Gone, Unconfirmed::Nothing);
    }

    /// The database undoes what the application has neither prepared nor committed.
    pub(crate) fn end_session(&mut self) {
        self.session = Session::Gone;
        if self.work == Work::Open {
            self.end_work(Decision::Abort);
        }
    }

    /// A former holder can no longer write to the journal, or finish any work. Its successor begins anew.
    pub(crate) fn change_holder(&mut self) {
        self.seen = None;
        if !self.has_joined {
            self.join_steps = 0;
        }
    }

    /// A write to the journal also confirms all that is visible.
    pub(crate) fn write(&mut self, row: Row) {
        (self.row, self.unconfirmed) = (row, Unconfirmed::Nothing);
    }

    /// Writes a row of the carried content. That ends the takeover.
    pub(crate) fn write_carried(&mut self, row: Row) {
        self.has_lost_rival |= matches!(self.row, Row::Rival(None | Some(Decision::Commit)));
        self.seen = None;
        self.write(row);
    }

    /// Ends the branch in the journal, and says so.
    pub(crate) fn end_row(&mut self, outcome: Decision) {
        self.write_carried(Row::Ended(outcome));
        match outcome {
            Decision::Commit => (self.sent.decided, self.sent.committed) = (true, true),
            Decision::Abort => self.sent.aborted = true,
        }
    }
}
