//! A bounded history of recent transactions as seen by this replica, for operators. It is kept in memory
//! only, and no decision depends on it.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Instant;

use tracing::Span;
use triumvir_protocol::{
    AbortCause, Answer, Decision, Digest, Milestone, Mode, ParticipantId, Terms, TxnId,
};
use triumvir_wire::RandomState;

use crate::state::trace_parent::TraceParent;
use crate::time::clock;

/// The maximum number of events kept for one transaction.
const EVENTS_MAX: usize = 256;
/// The number of events of a committed transaction with two participants.
const EVENTS_USUAL: usize = 11;

/// The progress of a participant's branch, as `triumvir` shows it. A branch only moves forward in this
/// order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BranchProgress {
    Asked,
    Yes,
    Read,
    No,
    PreCommitted,
    Committed,
    Aborted,
}

impl BranchProgress {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Asked => "asked",
            Self::Yes => "yes",
            Self::Read => "read",
            Self::No => "no",
            Self::PreCommitted => "pre-committed",
            Self::Committed => "committed",
            Self::Aborted => "aborted",
        }
    }

    fn of(answer: &Answer) -> Option<Self> {
        match answer {
            Answer::Yes { .. } | Answer::Prepared { .. } => Some(Self::Yes),
            Answer::Read { .. } => Some(Self::Read),
            Answer::No { .. } => Some(Self::No),
            Answer::Ack { .. } | Answer::Decided => Some(Self::PreCommitted),
            Answer::Committed { .. } => Some(Self::Committed),
            Answer::Aborted => Some(Self::Aborted),
            Answer::NeedPayload
            | Answer::Promise { .. }
            | Answer::Refuse { .. }
            | Answer::Forgotten { .. } => None,
        }
    }
}

/// Something that has happened to a transaction.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Milestone(Milestone),
    /// A participant has stored the pre-commit, or has ended its part.
    Progress(ParticipantId, BranchProgress),
}

/// The history of one transaction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    pub(crate) digest: Option<Digest>,
    pub(crate) mode: Option<Mode>,
    pub(crate) branches: BTreeMap<ParticipantId, BranchProgress>,
    /// Each event with its time in microseconds since the Unix epoch.
    pub(crate) events: Vec<(u64, Event)>,
    pub(crate) outcome: Option<(Decision, Option<AbortCause>)>,
    /// Whether an earlier request with this id was aborted, and counted.
    pub(crate) was_aborted: bool,
    pub(crate) begun: Option<Instant>,
    pub(crate) prepared: Option<Instant>,
    pub(crate) recorded: Option<Instant>,
    /// Of a commit: the time from its request to its decision, if this replica has seen both.
    pub(crate) latency_micros: Option<u64>,
    /// The tracing span of all log lines about the transaction.
    pub(crate) span: Option<Span>,
    /// The caller's span, if it is sampled.
    pub(crate) trace: Option<TraceParent>,
    /// Whether the application has carried proved votes.
    pub(crate) is_carried: bool,
    /// Why it has not, if it has said that.
    pub(crate) not_carried: Box<str>,
}

impl Entry {
    /// When its client could go on, if it is decided `now`. One that carries its votes does not wait for the decision.
    pub(crate) fn answered(&self, now: Instant) -> Instant {
        self.recorded.filter(|_| self.is_carried).unwrap_or(now)
    }

    /// The milestones, each with its time.
    pub(crate) fn milestones(&self) -> impl Iterator<Item = (u64, &Milestone)> {
        self.events.iter().filter_map(|(at, event)| match event {
            Event::Milestone(milestone) => Some((*at, milestone)),
            Event::Progress(..) => None,
        })
    }

    fn add(&mut self, event: Event) {
        if self.events.capacity() == 0 {
            self.events.reserve_exact(EVENTS_USUAL);
        }
        if self.events.len() < EVENTS_MAX {
            self.events.push((clock::own_micros(), event));
        }
    }
}

/// The open transactions, and the `max` most recent others.
#[derive(Debug)]
pub(crate) struct History {
    max: usize,
    entries: HashMap<TxnId, Entry, RandomState>,
    /// The transactions in the order in which they began. Open ones that would be forgotten begin again.
    order: VecDeque<TxnId>,
}

impl History {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            entries: HashMap::default(),
            order: VecDeque::new(),
        }
    }

    pub(crate) fn get(&self, txn: TxnId) -> Option<&Entry> {
        self.entries.get(&txn)
    }

    /// Sets the terms of `txn` (participants, mode and digest) as the log has them. If the history has an
    /// entry with another digest, that entry is replaced.
    pub(crate) fn replace_terms(&mut self, txn: TxnId, terms: &Terms) {
        let entry = self.entry(txn);
        if entry.digest.is_some_and(|known| known != terms.digest) {
            *entry = Entry::default();
        }
        self.set_terms(txn, terms);
    }

    /// Sets the terms of `txn` as a client or a participant has sent them, unless they are already known.
    pub(crate) fn set_terms(&mut self, txn: TxnId, terms: &Terms) {
        let entry = self.entry(txn);
        if entry.digest.is_none() {
            entry.digest = Some(terms.digest);
            entry.mode = Some(terms.mode);
            let branches = terms
                .participants
                .iter()
                .map(|id| (*id, BranchProgress::Asked));
            entry.branches = branches.collect();
        }
    }

    /// Notes what a commit request has said about its votes.
    pub(crate) fn set_path(&mut self, txn: TxnId, is_carried: bool, not_carried: Box<str>) {
        let entry = self.entry(txn);
        (entry.is_carried, entry.not_carried) = (is_carried, not_carried);
        for branch in entry.branches.values_mut().filter(|_| is_carried) {
            *branch = BranchProgress::Yes.max(*branch);
        }
    }

    /// Sets the caller's span, unless `txn` is decided or has one.
    pub(crate) fn set_trace(&mut self, txn: TxnId, trace: TraceParent) {
        if let Some(entry) = self.entries.get_mut(&txn)
            && entry.outcome.is_none()
        {
            entry.trace.get_or_insert(trace);
        }
    }

    /// Updates the progress of a branch after its participant has answered.
    pub(crate) fn record_answer(
        &mut self,
        from: ParticipantId,
        txn: TxnId,
        digest: Digest,
        answer: &Answer,
    ) {
        if let Some(entry) = self.entries.get_mut(&txn)
            && entry.digest == Some(digest)
            && let Some(word) = BranchProgress::of(answer)
            && let Some(branch) = entry.branches.get_mut(&from)
            && *branch < word
        {
            *branch = word;
            if word >= BranchProgress::PreCommitted {
                entry.add(Event::Progress(from, word));
            }
        }
    }

    /// Records a milestone of `txn` and returns the transaction's entry.
    pub(crate) fn record_milestone(&mut self, txn: TxnId, milestone: &Milestone) -> &mut Entry {
        let entry = self.entry(txn);
        if *milestone == Milestone::Begun {
            // The old entry is about an earlier attempt, perhaps with other content.
            *entry = Entry {
                was_aborted: entry.was_aborted
                    || matches!(entry.outcome, Some((Decision::Abort, _))),
                ..Entry::default()
            };
        }
        entry.add(Event::Milestone(milestone.clone()));
        let now = Instant::now();
        match milestone {
            Milestone::Begun => entry.begun = Some(now),
            Milestone::Prepared => entry.prepared = Some(now),
            Milestone::Recorded => entry.recorded = entry.recorded.or(Some(now)),
            Milestone::Decided(Decision::Commit, _) => {
                let latency = entry
                    .begun
                    .map(|begun| (entry.answered(now) - begun).as_micros());
                entry.latency_micros = latency.and_then(|micros| micros.try_into().ok());
            }
            Milestone::Voted(..) | Milestone::Decided(..) | Milestone::Ended => {}
        }
        entry
    }

    /// Records the outcome of `txn`. False if it was known already.
    pub(crate) fn record_outcome(
        &mut self,
        txn: TxnId,
        outcome: Decision,
        cause: Option<AbortCause>,
    ) -> bool {
        let entry = self.entry(txn);
        let is_new = entry.outcome.is_none();
        if is_new {
            entry.outcome = Some((outcome, cause));
        }
        is_new
    }

    fn entry(&mut self, txn: TxnId) -> &mut Entry {
        self.entries.entry(txn).or_insert_with(|| {
            self.order.push_back(txn);
            Entry::default()
        })
    }

    /// Forgets the oldest transactions, except those that are still open. `open` is their number.
    pub(crate) fn forget(&mut self, open: usize, is_open: impl Fn(TxnId) -> bool) {
        for _ in self.max + open..self.order.len() {
            let Some(oldest) = self.order.pop_front() else {
                return;
            };
            if is_open(oldest) {
                self.order.push_back(oldest);
            } else {
                self.entries.remove(&oldest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use triumvir_protocol::Decision;

    use super::*;

    #[test]
    fn keeps_open_and_recent_transactions_and_reports_each_outcome_as_new_once() {
        let mut history = History::new(2);
        let txn = TxnId::from_u128;
        for id in 1..=9 {
            assert!(history.record_outcome(txn(id), Decision::Commit, None));
            assert!(!history.record_outcome(txn(id), Decision::Commit, None));
            history.forget(1, |open| open == txn(1));
        }
        let kept = (1..=9).filter(|id| history.get(txn(*id)).is_some());
        assert_eq!(kept.collect::<Vec<_>>(), [1, 8, 9]);
    }

    #[test]
    fn only_recorded_content_replaces_known_content() {
        let mut history = History::new(1);
        let terms = |digest, list: &[u32]| {
            let list = list.iter().copied().map(ParticipantId);
            Terms::from_parts(Mode::ThreePhase, Digest([digest; 32]), list).unwrap()
        };
        let txn = TxnId::from_u128(1);
        history.set_terms(txn, &terms(1, &[1, 2]));
        history.set_terms(txn, &terms(2, &[3]));
        assert_eq!(history.get(txn).unwrap().branches.len(), 2);
        history.replace_terms(txn, &terms(2, &[3]));
        assert_eq!(history.get(txn).unwrap().branches.len(), 1);
    }

    #[test]
    fn a_branch_never_goes_back() {
        let mut history = History::new(1);
        let terms = Terms::from_parts(Mode::ThreePhase, Digest([1; 32]), [ParticipantId(4)]);
        let (txn, terms) = (TxnId::from_u128(1), terms.unwrap());
        history.set_terms(txn, &terms);
        let committed = Answer::Committed { results: None };
        let yes = Answer::Yes { results: [].into() };
        for answer in [&committed, &yes] {
            history.record_answer(ParticipantId(4), txn, terms.digest, answer);
        }
        let entry = history.get(txn).unwrap();
        assert_eq!(entry.branches[&ParticipantId(4)], BranchProgress::Committed);
    }
}
