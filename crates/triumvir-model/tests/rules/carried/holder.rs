//! What the holder of a participant does. Once a carried branch has a row, the holder treats it as any other.

use triumvir_protocol::Decision::{self, Abort, Commit};

use super::bounds::{Bounds, Event, Rule, when};
use super::state::{Ballot, Key, Record, Restore, Row, Site, State, Unconfirmed, Work};

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Act {
    Applies(Decision),
    Accepts(Ballot, Decision),
    Promises(Ballot),
    EndsOrphan(Decision),
    RollsBackRefused,
    EndsSession,
    Looks,
    WritesRow,
    WritesTombstone,
    RivalEnds(Decision),
    AnswersForRival,
    VotesYes,
    VotesNo,
    VotesOnRival { is_yes: bool },
    Changes,
    StoresHorizon,
    DeletesRow,
    DeletesKeys,
    DropsLock,
    ListsWork,
    ListsMarkers,
    Joins,
    SaysSettled,
}

/// The steps that end a branch, apart from the ballots.
pub(crate) const ENDING: [Act; 12] = [
    Act::Applies(Commit),
    Act::Applies(Abort),
    Act::EndsOrphan(Commit),
    Act::EndsOrphan(Abort),
    Act::RollsBackRefused,
    Act::RivalEnds(Commit),
    Act::RivalEnds(Abort),
    Act::AnswersForRival,
    Act::EndsSession,
    Act::Looks,
    Act::WritesRow,
    Act::WritesTombstone,
];

/// The steps that no transaction needs in order to end.
pub(crate) const OTHERS: [Act; 13] = [
    Act::VotesYes,
    Act::VotesNo,
    Act::VotesOnRival { is_yes: false },
    Act::VotesOnRival { is_yes: true },
    Act::Changes,
    Act::StoresHorizon,
    Act::DeletesRow,
    Act::DeletesKeys,
    Act::DropsLock,
    Act::ListsWork,
    Act::ListsMarkers,
    Act::Joins,
    Act::SaysSettled,
];

impl Bounds {
    pub(crate) fn holder(&self, state: &mut State, at: usize, act: Act) -> Option<()> {
        when(self.is_up(at))?;
        match act {
            Act::Applies(outcome) => self.apply(state, at, outcome),
            Act::Accepts(ballot, value) => self.accept(state, at, ballot, value),
            Act::Promises(ballot) => self.promise(state, at, ballot),
            Act::EndsOrphan(outcome) => self.end_orphan(state, at, outcome),
            Act::RollsBackRefused => self.roll_back_refused(&mut state.sites[at]),
            Act::EndsSession | Act::Looks | Act::WritesRow | Act::WritesTombstone => {
                self.take_over(&mut state.sites[at], act)
            }
            Act::VotesYes | Act::VotesNo => self.vote(state, at, act == Act::VotesYes),
            Act::VotesOnRival { .. } | Act::AnswersForRival | Act::RivalEnds(_) => {
                self.meet_rival(state, at, act)
            }
            Act::Changes | Act::StoresHorizon | Act::DeletesRow | Act::DeletesKeys => {
                self.forget(state, at, act)
            }
            Act::DropsLock | Act::ListsWork | Act::ListsMarkers | Act::Joins => {
                self.join(state, at, act)
            }
            Act::SaysSettled => self.say_settled(&mut state.sites[at]),
        }
    }

    /// Whether the participant hears the cluster that has the transaction's records.
    fn hears(&self, state: &State, at: usize) -> bool {
        self.is_cluster_up() && !state.sites[at].has_joined
    }

    /// Whether the participant hears a restored cluster that has closed the restore.
    fn hears_close(&self, state: &State, at: usize) -> bool {
        self.is_cluster_up() && state.sites[at].has_joined && state.restore == Restore::Closed
    }

    /// Whether a cluster tells the participant that it has recorded abort.
    fn hears_aborted(&self, state: &State, at: usize) -> bool {
        self.hears(state, at) && state.cluster.has_aborted()
            || self.hears_close(state, at) && self.has(Event::RestoreBelowId)
    }

    /// Whether a cluster tells the participant that the id is over.
    fn hears_over(&self, state: &State, at: usize) -> bool {
        self.hears(state, at) && state.cluster.is_over()
            || self.hears_close(state, at) && self.has(Event::Restore)
    }

    /// The search for orphans ignores the journal, and can run during a takeover.
    fn end_orphan(&self, state: &mut State, at: usize, outcome: Decision) -> Option<()> {
        let site = &state.sites[at];
        when(site.work == Work::Prepared)?;
        when(match outcome {
            Commit => {
                let is_rival = state.cluster.record == Record::Rival;
                let is_fooled = is_rival && self.breaks(Rule::OrphanChecksContent);
                self.hears(state, at) && (self.is_commit_known(state) || is_fooled)
            }
            Abort => {
                // A restored cluster also answers *expired* for a lost transaction.
                let is_expired = self.hears_over(state, at) || site.has_joined && site.is_past;
                self.hears_aborted(state, at)
                    || is_expired && self.breaks(Rule::OrphanSparesExpired)
            }
        })?;
        state.sites[at].end_work(outcome);
        Some(())
    }

    /// Work can be prepared after the holder has answered NO to an unproved request.
    fn roll_back_refused(&self, site: &mut Site) -> Option<()> {
        when(site.work == Work::Prepared && site.row == Row::Ended(Abort))?;
        when(!self.breaks(Rule::RefusalEndsWork))?;
        site.end_work(Abort);
        Some(())
    }

    /// Answers the leader after an unproved request. This NO has a row in the journal, but nothing under the marker's key.
    fn vote(&self, state: &mut State, at: usize, is_yes: bool) -> Option<()> {
        // The leader also asks if a proof names an earlier lock. A NO to that follows a takeover.
        let checks_proof = state.application.has_sent_proved && self.has(Event::FormerPrimary);
        let may_say_yes = checks_proof || self.breaks(Rule::NoAdoption);
        when(state.application.has_sent_unproved || is_yes && may_say_yes)?;
        when(self.hears(state, at))?;
        let site = &mut state.sites[at];
        if is_yes {
            when(site.row.is_in_doubt())?;
            site.sent.yes = true;
        } else {
            when(self.lacks_row(site) && site.seen.is_none() && !site.is_past)?;
            if site.work == Work::Prepared {
                site.end_work(Abort);
            }
            site.end_row(Abort);
        }
        Some(())
    }

    fn promise(&self, state: &mut State, at: usize, ballot: Ballot) -> Option<()> {
        when(ballot % 2 == 1 || self.hears(state, at) && state.cluster.values[0].is_some())?;
        let site = &mut state.sites[at];
        let Row::Prepared { promised, accepted } = &mut site.row else {
            return None;
        };
        when(ballot > *promised)?;
        *promised = ballot;
        site.sent.promises[usize::from(ballot)] = Some(*accepted);
        Some(())
    }

    fn accept(&self, state: &mut State, at: usize, ballot: Ballot, value: Decision) -> Option<()> {
        let (index, is_of_peer) = (usize::from(ballot), ballot % 2 == 1);
        when(matches!(state.sites[at].row, Row::Prepared { promised, .. } if promised <= ballot))?;
        if is_of_peer {
            when(value == Abort && self.all(state, |site| site.sent.promises[index].is_some()))?;
            state.sites[at].write(Row::Prepared {
                promised: ballot,
                accepted: ballot,
            });
            state.sites[at].sent.acceptances[index] = true;
        } else {
            when(self.hears(state, at) && state.cluster.values[index] == Some(value))?;
            end(&mut state.sites[at], value);
        }
        Some(())
    }

    fn apply(&self, state: &mut State, at: usize, outcome: Decision) -> Option<()> {
        when(match (state.sites[at].row, outcome) {
            (Row::Prepared { .. }, Commit) => self.is_commit_known(state),
            (Row::Prepared { .. }, Abort) => {
                self.any(state, |site| site.sent.forgotten)
                    || self.is_abort_known(state)
                    || self.hears_aborted(state, at)
                    || self.hears_over(state, at)
            }
            _ => false,
        })?;
        end(&mut state.sites[at], outcome);
        Some(())
    }

    /// The other content has work of its own, and ends by the ordinary rules.
    fn meet_rival(&self, state: &mut State, at: usize, act: Act) -> Option<()> {
        when(self.has(Event::Rival))?;
        let site = &mut state.sites[at];
        match (act, site.row) {
            (Act::VotesOnRival { is_yes }, Row::Absent) if !site.is_past => {
                when(site.seen.is_none() || self.breaks(Rule::TakeoverIgnoresRival))?;
                site.write(Row::Rival((!is_yes).then_some(Abort)));
                if !is_yes && self.breaks(Rule::RivalSparesWork) && site.work == Work::Prepared {
                    site.end_work(Abort);
                }
            }
            (Act::RivalEnds(outcome), Row::Rival(None)) => {
                when(outcome == Abort || state.cluster.record == Record::Rival)?;
                site.write(Row::Rival(Some(outcome)));
            }
            // The cluster has a record with another digest, which is the proof (b) of an abort.
            (Act::AnswersForRival, Row::Rival(Some(Commit))) => {
                when(!self.breaks(Rule::CommittedRivalStays))?;
                if site.work == Work::Prepared && !self.breaks(Rule::CommittedRivalEndsWork) {
                    site.end_work(Abort);
                }
                site.sent.aborted = true;
            }
            (Act::AnswersForRival, Row::Rival(_)) if self.breaks(Rule::RivalIsNoAnswer) => {
                site.sent.aborted = true;
            }
            _ => return None,
        }
        Some(())
    }

    /// The deletions can also come between the steps of a takeover.
    fn forget(&self, state: &mut State, at: usize, act: Act) -> Option<()> {
        let is_past = self.hears(state, at) && state.cluster.is_past;
        let is_over = self.hears_over(state, at);
        let site = &mut state.sites[at];
        match act {
            Act::Changes => site.change_holder(),
            Act::StoresHorizon => site.is_past |= is_past,
            Act::DeletesRow => {
                when(is_over && site.is_past && site.row != Row::Absent && !site.row.is_live())?;
                site.write(Row::Absent);
            }
            _ => {
                when(is_over || self.breaks(Rule::KeysUntilOver))?;
                when(!site.row.is_live())?;
                when(site.key != Key::Free)?;
                (site.key, site.unconfirmed) = (Key::Free, Unconfirmed::Nothing);
            }
        }
        Some(())
    }
}

/// The application or the search for orphans may have ended the work already.
fn end(site: &mut Site, outcome: Decision) {
    site.end_work(outcome);
    site.end_row(outcome);
}
