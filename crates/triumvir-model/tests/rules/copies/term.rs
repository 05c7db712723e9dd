//! What a copy does in a term. This follows `copies/term.rs` of triumvir-adapter, `driver/term.rs` and `tables/rows.rs`
//! of triumvir-participant, and `votes.rs`, `conclude.rs` and `orphans.rs` of triumvir-postgres.

use triumvir_protocol::Decision::{self, Abort, Commit};

use super::model::{Bounds, Fault, Rule, when};
use super::state::{Job, Phase, Record, Row, State, Term, Work, Xid};

/// Needs the connection with the lock.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Start {
    EndsFormerSessions,
    ForcesFirstWrite,
    ReadsLiveRows,
    Registers,
    ReadsEndedRow,
}

/// Begins a job.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Hears {
    CanCommit,
    /// Anything that leads to a NO.
    ReasonToRefuse,
    Fence,
    PreCommit,
    Outcome(Decision),
    Over,
    ForgottenFromPeer,
}

/// Needs the database. *Unconfirmed*: it takes effect on the primary, and the connection ends before the standby has it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Does {
    Connect,
    Clean,
    Prepare,
    Write,
    WriteUnconfirmed,
    CompareXid,
    TrustSighting,
    Finish,
    FinishUnconfirmed,
    FindOrphan,
    RollBackOrphan,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Event {
    Start(Start),
    Hears(Hears),
    Does(Does),
}

pub(crate) const EVENTS: [Event; 24] = [
    Event::Start(Start::EndsFormerSessions),
    Event::Start(Start::ForcesFirstWrite),
    Event::Start(Start::ReadsLiveRows),
    Event::Start(Start::Registers),
    Event::Start(Start::ReadsEndedRow),
    Event::Hears(Hears::CanCommit),
    Event::Hears(Hears::ReasonToRefuse),
    Event::Hears(Hears::Fence),
    Event::Hears(Hears::PreCommit),
    Event::Hears(Hears::Outcome(Commit)),
    Event::Hears(Hears::Outcome(Abort)),
    Event::Hears(Hears::Over),
    Event::Hears(Hears::ForgottenFromPeer),
    Event::Does(Does::Connect),
    Event::Does(Does::Clean),
    Event::Does(Does::Prepare),
    Event::Does(Does::Write),
    Event::Does(Does::WriteUnconfirmed),
    Event::Does(Does::CompareXid),
    Event::Does(Does::TrustSighting),
    Event::Does(Does::Finish),
    Event::Does(Does::FinishUnconfirmed),
    Event::Does(Does::FindOrphan),
    Event::Does(Does::RollBackOrphan),
];

/// One step of one term. Its methods return `None` if the event is impossible.
pub(crate) struct Turn<'a> {
    pub(crate) bounds: &'a Bounds,
    pub(crate) state: &'a mut State,
    pub(crate) term: Term,
    pub(crate) has_lock: bool,
}

impl Turn<'_> {
    pub(crate) fn take(mut self, event: Event) -> Option<()> {
        match event {
            Event::Start(start) => self.start(start)?,
            _ if self.term.phase != Phase::Working => return None,
            Event::Hears(message) => self.hear(message)?,
            Event::Does(deed) => self.act(deed)?,
        }
        self.answer();
        match self.has_lock {
            true => self.state.holder = Some(self.term),
            false => self.state.former = Some(self.term),
        }
        if event == Event::Does(Does::WriteUnconfirmed) {
            self.state.release_lock();
        }
        Some(())
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.bounds.without != Some(rule)
    }

    fn start(&mut self, start: Start) -> Option<()> {
        when(self.has_lock)?;
        match (start, self.term.phase) {
            (Start::EndsFormerSessions, Phase::Locked) => {
                if self.keeps(Rule::EndSessions) {
                    self.state.end_former_sessions();
                }
                self.term.phase = Phase::SessionsEnded;
            }
            (Start::ForcesFirstWrite, Phase::SessionsEnded) => {
                if !self.keeps(Rule::NumberAfterCheck) {
                    self.raise_number()?;
                }
                if self.keeps(Rule::ForceFirst) {
                    self.confirm();
                }
                self.term.phase = Phase::Forced;
            }
            (Start::ReadsLiveRows, Phase::Forced) => self.load(),
            (Start::Registers, Phase::Working) => self.register()?,
            (Start::ReadsEndedRow, Phase::Working) => {
                self.term.row = self.term.row.or(Some(self.state.primary.row));
            }
            _ => return None,
        }
        Some(())
    }

    /// The participant starts. It serves its peers before it has registered.
    fn load(&mut self) {
        let database = self.state.primary;
        self.term.row = match database.row {
            Row::Ended(_) if self.keeps(Rule::ReadEnded) => None,
            Row::Ended(_) => Some(Row::Absent),
            row => Some(row),
        };
        let fate = database.row.xid().map(|xid| database.work(xid));
        if fate == Some(Work::Ended(Commit)) && self.keeps(Rule::AskFate) {
            self.term.job = Job::Write(Row::Ended(Commit));
        }
        (self.term.phase, self.term.is_connected) = (Phase::Working, true);
        // Without a restore the cluster refuses nobody, and a registered term can do all that another one can.
        self.term.is_registered = self.bounds.has_cluster && !self.bounds.restores();
    }

    fn register(&mut self) -> Option<()> {
        when(self.bounds.has_cluster && !self.term.is_registered)?;
        let is_old = self.state.primary.number < self.state.number;
        let lacks_vote = self.state.record == Record::Open && self.state.primary.row == Row::Absent;
        if is_old && self.keeps(Rule::Number) || lacks_vote && self.keeps(Rule::OpenVotes) {
            self.term.phase = Phase::Refused;
            return Some(());
        }
        self.term.is_registered = true;
        self.raise_number()
    }

    fn hear(&mut self, message: Hears) -> Option<()> {
        when(self.term.job == Job::Idle)?;
        let (row, sent, is_registered) = (self.term.row?, self.state.sent, self.term.is_registered);
        let is_over = self.state.record == Record::Over;
        let is_new = row == Row::Absent && is_registered;
        self.term.job = match (message, row) {
            (Hears::CanCommit, _) if is_new && self.bounds.sql => Job::Clean,
            (Hears::CanCommit, _) if is_new && self.term.is_connected => {
                self.vote(self.state.primary.prepared()?)
            }
            (Hears::ReasonToRefuse, _) if is_new => Job::Write(Row::Ended(Abort)),
            (Hears::Fence, Row::Voted(xid)) if sent.fence => Job::Write(Row::Promised(xid)),
            (Hears::PreCommit, Row::Voted(xid)) if sent.pre_commit && is_registered => {
                self.state.sent.acceptance |= !self.keeps(Rule::QuietWhileCommitting);
                Job::Finish(Commit, xid)
            }
            (Hears::Outcome(Commit), _) if sent.commit => Job::Finish(Commit, row.xid()?),
            (Hears::Outcome(Abort), _) if sent.abort => Job::Finish(Abort, row.xid()?),
            (Hears::Over, _) if is_over && is_registered => Job::Finish(Abort, row.xid()?),
            (Hears::ForgottenFromPeer, _) if is_over && self.bounds.polls_unregistered => {
                Job::Finish(Abort, row.xid()?)
            }
            _ => return None,
        };
        Some(())
    }

    fn vote(&mut self, xid: Xid) -> Job {
        self.term.has_sighting = true;
        Job::Write(Row::Voted(xid))
    }

    fn act(&mut self, deed: Does) -> Option<()> {
        match (deed, self.term.job) {
            (Does::Write, Job::Write(row)) => {
                when(self.has_lock || !self.keeps(Rule::WriteWithLock))?;
                self.write(row)?;
                self.confirm();
                (self.term.row, self.term.job) = (Some(row), Job::Idle);
            }
            (Does::WriteUnconfirmed, Job::Write(row)) if self.has_lock => self.write(row)?,
            (Does::Connect, _) if !self.keeps(Rule::CheckLock) => self.term.is_connected = true,
            _ if !self.term.is_connected => return None,
            (Does::Clean, Job::Clean) => {
                self.state.primary.finish(Abort);
                self.term.job = Job::Prepare;
            }
            (Does::Prepare, Job::Prepare) => {
                self.term.job = match self.state.primary.prepare(self.bounds.xids) {
                    Some(xid) => self.vote(xid),
                    None => Job::Write(Row::Ended(Abort)),
                };
            }
            (Does::CompareXid, Job::Finish(decision, xid)) => self.compare(decision, xid),
            (Does::TrustSighting, Job::Finish(decision, xid)) if self.term.has_sighting => {
                (self.term.job, self.term.has_sighting) = (Job::Finishing(decision, xid), false);
            }
            (Does::Finish, Job::Finishing(decision, xid)) => self.finish(decision, xid),
            (Does::FinishUnconfirmed, Job::Finishing(decision, xid)) => {
                self.state.primary.finish(decision);
                self.term.job = Job::Finish(decision, xid);
            }
            (Does::FindOrphan, _) if self.is_orphan() => self.term.is_rolling_back = true,
            (Does::RollBackOrphan, _) if self.term.is_rolling_back => {
                self.state.primary.finish(Abort);
                self.term.is_rolling_back = false;
            }
            _ => return None,
        }
        Some(())
    }

    fn write(&mut self, row: Row) -> Option<()> {
        self.state.primary.row = row;
        let counts = self.term.is_registered || !self.keeps(Rule::NumberAfterCheck);
        match row {
            Row::Ended(_) if counts => self.raise_number(),
            _ => Some(()),
        }
    }

    /// Sends the statement if the work of the vote is still prepared. Otherwise it has ended.
    fn compare(&mut self, decision: Decision, xid: Xid) {
        self.term.has_sighting = false;
        let prepared = self.state.primary.prepared();
        if prepared.is_some_and(|prepared| prepared == xid || !self.keeps(Rule::ByXid)) {
            self.term.job = Job::Finishing(decision, xid);
        } else {
            self.term.job = Job::Write(Row::Ended(decision));
            self.state.sent.acceptance |= decision == Commit && !self.keeps(Rule::ForceWhatIsSeen);
        }
    }

    /// The statement runs. Its own commit is acknowledged before the row is written.
    fn finish(&mut self, decision: Decision, xid: Xid) {
        self.term.job = Job::Finish(decision, xid);
        if self.state.primary.finish(decision) {
            self.confirm();
            self.term.job = Job::Write(Row::Ended(decision));
            self.state.sent.acceptance |= decision == Commit;
        }
    }

    /// Whether the term may roll back what is prepared. This search runs beside the votes.
    fn is_orphan(&self) -> bool {
        let is_recorded = matches!(self.state.record, Record::Ended(Abort) | Record::Over);
        let may = match self.term.row {
            // It does not wait until the tombstone is durable.
            Some(Row::Absent) if self.term.job == Job::Write(Row::Ended(Abort)) => true,
            Some(Row::Absent) => is_recorded || !self.keeps(Rule::OrphanRecord),
            Some(Row::Ended(_)) => true,
            Some(Row::Voted(_) | Row::Promised(_)) | None => false,
        };
        may && self.term.is_registered && self.state.primary.prepared().is_some()
    }

    /// Says all that the row allows, at once. That excludes no execution, because a message can arrive at any later time.
    fn answer(&mut self) {
        let Term { phase, job, .. } = self.term;
        if (phase, job) != (Phase::Working, Job::Idle) {
            return;
        }
        let (sent, reaches_leader) = (&mut self.state.sent, self.term.is_registered);
        match self.term.row {
            Some(row @ (Row::Voted(xid) | Row::Promised(xid))) => {
                sent.yes |= u8::from(reaches_leader) << xid;
                sent.promise |= row == Row::Promised(xid);
            }
            Some(Row::Ended(Commit)) => {
                sent.acceptance = true;
                let number = reaches_leader.then_some(self.state.primary.number);
                sent.committed = sent.committed.or(number);
            }
            Some(Row::Ended(Abort)) => sent.abort = true,
            Some(Row::Absent) | None => {}
        }
    }

    /// A commit has returned without a warning, so the standby has it, and all before it.
    fn confirm(&mut self) {
        if self.bounds.fault == Some(Fault::Failover) {
            self.state.standby = self.state.primary;
        }
    }

    /// `None` if that goes beyond the bounds.
    fn raise_number(&mut self) -> Option<()> {
        self.state.primary.number += u8::from(self.bounds.restores());
        when(self.state.primary.number <= self.bounds.number_max)
    }
}
