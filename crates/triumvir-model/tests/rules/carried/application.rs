//! What the application does, and its sessions in the databases. It can pause for ever between any two steps.

use triumvir_protocol::Decision::{Abort, Commit};

use super::bounds::{Bounds, Event, Rule, when};
use super::state::{Key, Session, State, Unconfirmed, Vote, Work};

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Move {
    SendsProved,
    SendsUnproved,
    GivesUp,
    ReportsAtRecord,
}

pub(crate) const MOVES: [Move; 4] = [
    Move::SendsProved,
    Move::SendsUnproved,
    Move::GivesUp,
    Move::ReportsAtRecord,
];

/// What happens in one database. A statement is unconfirmed if its wait for the standby server is cancelled.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Statement {
    InsertsMarker,
    Prepares,
    PreparesUnconfirmed,
    PreparesInClone,
    PreparesInFormerPrimary,
    FailsToPrepare,
    SeesLock,
    Commits,
    CommitsUnconfirmed,
    RollsBack,
    SessionEnds,
    FailsOver,
}

pub(crate) const STATEMENTS: [Statement; 12] = [
    Statement::InsertsMarker,
    Statement::Prepares,
    Statement::PreparesUnconfirmed,
    Statement::PreparesInClone,
    Statement::PreparesInFormerPrimary,
    Statement::FailsToPrepare,
    Statement::SeesLock,
    Statement::Commits,
    Statement::CommitsUnconfirmed,
    Statement::RollsBack,
    Statement::SessionEnds,
    Statement::FailsOver,
];

impl Bounds {
    pub(crate) fn application(&self, state: &mut State, step: Move) -> Option<()> {
        let own = state.application;
        match step {
            Move::SendsProved => {
                when(own.is_preparing() && self.all(state, |site| site.vote == Vote::Proved))?;
                state.application.has_sent_proved = true;
            }
            // A PREPARE that was not answered may still be on its way, so this request can come before it.
            Move::SendsUnproved => {
                when(match self.without {
                    None | Some(Rule::RefusalEndsWork) => own.is_preparing(),
                    // No other counterexample needs this request, and the search is faster without it.
                    Some(rule) => rule == Rule::OneRequest && own.has_sent_proved,
                })?;
                state.application.has_sent_unproved = true;
            }
            Move::GivesUp => {
                when(own.is_preparing() || self.breaks(Rule::GiveUpBeforeRequest))?;
                state.application.has_given_up = true;
            }
            Move::ReportsAtRecord => {
                when(self.breaks(Rule::ReportAfterCommit) && self.may_accept(state))?;
                state.application.has_reported = true;
            }
        }
        for site in &mut state.sites {
            site.vote = Vote::Unproved;
        }
        Some(())
    }

    pub(crate) fn database(&self, state: &mut State, at: usize, step: Statement) -> Option<()> {
        match step {
            Statement::InsertsMarker
            | Statement::Prepares
            | Statement::PreparesUnconfirmed
            | Statement::PreparesInClone
            | Statement::PreparesInFormerPrimary
            | Statement::FailsToPrepare => self.prepare(state, at, step)?,
            Statement::SeesLock => self.see_lock(state, at)?,
            Statement::Commits => self.commit(state, at, true)?,
            Statement::CommitsUnconfirmed => self.commit(state, at, false)?,
            Statement::RollsBack => {
                when(state.application.has_given_up || self.tells_aborted(state))?;
                state.sites[at].end_work(Abort);
            }
            Statement::SessionEnds => state.sites[at].end_session(),
            Statement::FailsOver => self.fail_over(state, at)?,
        }
        Some(())
    }

    fn prepare(&self, state: &mut State, at: usize, step: Statement) -> Option<()> {
        let site = &mut state.sites[at];
        when(site.work == Work::Open)?;
        let mut vote = match site.vote {
            Vote::SawLock => Vote::Proved,
            _ if self.breaks(Rule::LockAfterPrepare) => Vote::Unproved,
            _ => Vote::Prepared,
        };
        let is_proof = match step {
            Statement::InsertsMarker => {
                when(site.key == Key::Free)?;
                site.holds_key = true;
                return Some(());
            }
            // The participant's own database never gets this work.
            Statement::PreparesInClone => {
                when(self.has(Event::Clone) && !site.holds_key)?;
                site.end_session();
                vote = Vote::Proved;
                self.breaks(Rule::SeeLock)
            }
            Statement::PreparesInFormerPrimary => {
                when(self.has(Event::FormerPrimary) && !site.holds_key)?;
                site.end_session();
                (vote, state.application.has_former_lock) = (Vote::Proved, true);
                true
            }
            Statement::FailsToPrepare => {
                when(site.holds_key)?;
                site.end_session();
                self.breaks(Rule::CleanPrepare)
            }
            _ => {
                let is_clean = step == Statement::Prepares;
                when(is_clean || self.has(Event::Failover))?;
                when(site.holds_key || self.breaks(Rule::Marker))?;
                site.work = Work::Prepared;

                if !is_clean {
                    site.unconfirmed = Unconfirmed::Prepare;
                }
                is_clean || self.breaks(Rule::VoteWithoutStandby)
            }
        };
        if is_proof && state.application.is_preparing() {
            site.vote = vote;
        }
        Some(())
    }

    fn see_lock(&self, state: &mut State, at: usize) -> Option<()> {
        let site = &mut state.sites[at];
        when(state.application.is_preparing() && self.has_lock(site))?;
        site.vote = match (site.vote, site.work) {
            (Vote::Prepared, _) => Vote::Proved,
            (_, Work::Open) if self.breaks(Rule::LockAfterPrepare) => Vote::SawLock,
            _ => return None,
        };
        Some(())
    }

    /// The answer to the application's request may be of any age.
    fn may_accept(&self, state: &State) -> bool {
        state.application.has_sent_proved
            && (state.cluster.values[0].is_some() || self.breaks(Rule::WaitForRecord))
    }

    /// This also is the acceptance at the ballot 0.
    fn commit(&self, state: &mut State, at: usize, is_clean: bool) -> Option<()> {
        when(self.may_accept(state))?;
        let (own, site) = (&mut state.application, &mut state.sites[at]);
        when(site.work == Work::Prepared && (is_clean || self.has(Event::Failover)))?;
        when(site.session != Session::Gone || self.breaks(Rule::SameSession))?;
        when(is_clean || self.breaks(Rule::CommitWithoutStandby))?;
        site.end_work(Commit);
        if !is_clean {
            site.unconfirmed = Unconfirmed::Commit;
        }
        own.has_reported = true;
        Some(())
    }

    fn fail_over(&self, state: &mut State, at: usize) -> Option<()> {
        when(self.has(Event::Failover))?;
        let site = &mut state.sites[at];
        match std::mem::take(&mut site.unconfirmed) {
            Unconfirmed::Nothing => {}
            Unconfirmed::Prepare => site.end_work(Abort),

            Unconfirmed::Commit => {
                (site.work, site.holds_key, site.key) = (Work::Prepared, true, Key::Free);
            }
        }
        site.end_session();
        site.change_holder();
        Some(())
    }
}
