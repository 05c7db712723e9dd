//! What the cluster does, as one durable acceptor, and what counts as evidence of an outcome.

use triumvir_protocol::Decision::{self, Abort, Commit};

use super::bounds::{Bounds, Event, Rule, when};
use super::state::{BALLOTS, Ballot, Record, Restore, State};

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Entry {
    RecordsPreCommit,
    RecordsAbort,
    RecordsRival,
    /// It has the promise of this participant.
    RecordsBallot(Ballot, usize),
    RecordsEnd(Decision),
    PassesId,
    BeginsHold,
    EndsHold,
    IsRestored,
    ClosesRestore,
}

/// All but the ballots.
pub(crate) const ENTRIES: [Entry; 10] = [
    Entry::RecordsPreCommit,
    Entry::RecordsAbort,
    Entry::RecordsRival,
    Entry::RecordsEnd(Commit),
    Entry::RecordsEnd(Abort),
    Entry::PassesId,
    Entry::BeginsHold,
    Entry::EndsHold,
    Entry::IsRestored,
    Entry::ClosesRestore,
];

impl Bounds {
    pub(crate) fn cluster(&self, state: &mut State, entry: Entry) -> Option<()> {
        when(self.is_cluster_up())?;
        let own = state.cluster;
        let is_new = own.record == Record::Absent && !own.is_past;
        match entry {
            Entry::RecordsPreCommit => {
                when(is_new && self.has_votes(state))?;
                when(!own.is_holding || self.breaks(Rule::HoldStopsRecord))?;
                (state.cluster.record, state.cluster.values[0]) = (Record::Open(0), Some(Commit));
            }
            Entry::RecordsAbort => state.cluster.record = is_new.then_some(Record::Ended(Abort))?,
            Entry::RecordsRival => {
                state.cluster.record =
                    (is_new && self.has(Event::Rival)).then_some(Record::Rival)?;
            }
            Entry::RecordsBallot(ballot, at) => self.record_ballot(state, ballot, at)?,
            Entry::RecordsEnd(outcome) => {
                when(own.is_open())?;
                when(match outcome {
                    Commit => self.all(state, |site| site.sent.committed),
                    Abort => self.is_abort_known(state),
                })?;
                state.cluster.record = Record::Ended(outcome);
            }
            Entry::PassesId => state.cluster.is_past = self.has(Event::Horizon),
            Entry::BeginsHold => {
                when(!own.is_open() || self.breaks(Rule::HoldAwaitsMarkers))?;
                state.cluster.is_holding = self.has(Event::Hold);
            }
            Entry::EndsHold => state.cluster.is_holding = false,
            Entry::IsRestored => {
                when(self.has(Event::Restore) || self.has(Event::RestoreBelowId))?;
                state.restore = (state.restore == Restore::None).then_some(Restore::Begun)?;
            }
            Entry::ClosesRestore => {
                when(state.restore == Restore::Begun)?;
                when(self.has(Event::RestoreBelowId) || self.all(state, |site| site.sent.settled))?;
                state.restore = Restore::Closed;
            }
        }
        Some(())
    }

    fn has_votes(&self, state: &State) -> bool {
        let own = state.application;
        let are_current = !own.has_former_lock || self.breaks(Rule::CurrentLock);
        own.has_sent_proved && are_current || self.all(state, |site| site.sent.yes)
    }

    fn record_ballot(&self, state: &mut State, ballot: Ballot, at: usize) -> Option<()> {
        let Record::Open(own) = state.cluster.record else {
            return None;
        };
        when(self.is_up(at) && ballot > own && ballot.is_multiple_of(2))?;
        let accepted = state.sites[at].sent.promises[usize::from(ballot)]?;
        let values = &mut state.cluster.values;
        values[usize::from(ballot)] = match accepted > own {
            true => Some(Abort),
            false => values[usize::from(own)],
        };
        state.cluster.record = Record::Open(ballot);
        Some(())
    }

    pub(crate) fn is_commit_known(&self, state: &State) -> bool {
        self.any(state, |site| site.sent.decided)
    }

    /// The proofs (a), (c) and (d) of docs/internals/protocol.md, "Evidence".
    pub(crate) fn is_abort_known(&self, state: &State) -> bool {
        let is_chosen = |ballot: usize| self.all(state, |site| site.sent.acceptances[ballot]);
        self.any(state, |site| site.sent.aborted) || (1..BALLOTS).any(is_chosen)
    }

    /// Whether the cluster can answer *aborted* to the application.
    pub(crate) fn tells_aborted(&self, state: &State) -> bool {
        state.cluster.has_aborted() || self.is_abort_known(state)
    }
}
