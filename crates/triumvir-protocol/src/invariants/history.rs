//! The history of an execution: what was ever durable or sent. It also contains facts that the
//! parties have forgotten.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Stored, View};
use crate::{
    Accepted, Answer, Ballot, Branch, BranchState, Decision, Digest, Ended, Horizon, Mode, Open,
    Outcomes, ParticipantId, Reply, Terms, TxnId,
};

/// A vote that was durable at some time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Vote {
    /// The branch is prepared and has changes.
    Yes,
    /// The branch changed nothing.
    Read,
    /// The branch was refused, or the id belongs to other content.
    No,
}

/// One content under an id.
pub(super) type Key = (TxnId, Digest);

/// The facts of an execution so far.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct History {
    pub(super) terms: BTreeMap<Key, Terms>,
    pub(super) votes: BTreeMap<Key, BTreeMap<ParticipantId, Vote>>,
    pub(super) outcomes: BTreeMap<Key, BTreeMap<ParticipantId, Decision>>,
    /// The final decisions that resources have applied. A pre-committed branch has an outcome, but
    /// no effect yet.
    pub(super) effects: BTreeMap<Key, BTreeMap<ParticipantId, Decision>>,
    /// By ballot, what each YES voter accepted. The coordinator's acceptance is under participant
    /// id 0.
    pub(super) accepts: BTreeMap<Key, BTreeMap<Ballot, BTreeMap<ParticipantId, Decision>>>,
    /// The content and the YES voters of every PreCommit record that was ever applied.
    pub(super) records: BTreeMap<TxnId, (Digest, Arc<[ParticipantId]>)>,
    pub(super) ended: BTreeMap<TxnId, Ended>,
    pub(super) horizon: Horizon,
    pub(super) told_committed: BTreeSet<Key>,
    /// Transactions for which a client received the answer *aborted*. `None` instead of a digest
    /// stands for all contents under the id.
    pub(super) told_aborted: BTreeSet<(TxnId, Option<Digest>)>,
    /// Contents for which a client received the answer *aborted* while they had no record.
    pub(super) closed: BTreeSet<Key>,
    pub(super) disks: BTreeMap<ParticipantId, (Horizon, BTreeMap<TxnId, Branch>)>,
    /// For each replica, its open records and the ids of the outcomes that it keeps.
    pub(super) logs: Vec<(BTreeMap<TxnId, Open>, BTreeSet<TxnId>)>,
    /// Participants that an operator has removed.
    pub(super) removed: BTreeSet<ParticipantId>,
}

/// The id that stands for the coordinator among the acceptors.
pub(super) const COORDINATOR: ParticipantId = ParticipantId(0);

impl History {
    /// Adds the terms of a content, so that its list and mode are known before the first vote.
    pub fn add_terms(&mut self, txn: TxnId, terms: &Terms) {
        self.terms.insert((txn, terms.digest), terms.clone());
    }

    /// The outcome of this content, if any participant has one.
    pub fn outcome(&self, txn: TxnId, digest: Digest) -> Option<Decision> {
        self.outcomes.get(&(txn, digest))?.values().next().copied()
    }

    /// Every final outcome of this content that any source shows: a participant's branch or
    /// resource, a reply to a client, the log, and the chosen value. The set contains both outcomes
    /// only if the invariant *agreement* or *client truth* is violated.
    pub fn known_outcomes(&self, txn: TxnId, digest: Digest) -> BTreeSet<Decision> {
        let key = (txn, digest);
        let outcomes = self.outcomes.get(&key).into_iter().flatten();
        let mut all: BTreeSet<_> = outcomes.map(|(_, outcome)| *outcome).collect();
        all.extend(self.chosen(key).iter().map(|accepted| accepted.value));
        if self.told_committed.contains(&key) {
            all.insert(Decision::Commit);
        }
        let told = |digest| self.told_aborted.contains(&(txn, digest));
        let other = |own: &Digest| *own != digest;
        let recorded = self.records.get(&txn);
        if told(None) || told(Some(digest)) || recorded.is_some_and(|(own, _)| other(own)) {
            all.insert(Decision::Abort);
        }
        if let Some(ended) = self.ended.get(&txn) {
            let covers = ended.covers(digest);
            all.insert(if covers {
                ended.outcome
            } else {
                Decision::Abort
            });
        }
        all
    }

    pub(super) fn observe(&mut self, view: &View<'_>) {
        for decisions in &view.decisions {
            self.horizon = self.horizon.max(decisions.horizon());
            let registered = decisions.participants().iter();
            let removed = registered.filter(|(_, known)| known.removed);
            self.removed.extend(removed.map(|(id, _)| *id));
            for (&txn, open) in decisions.open() {
                self.add_terms(txn, &open.terms);
                let record = (open.terms.digest, open.voters.clone());
                self.records.entry(txn).or_insert(record);
                self.accept((txn, open.terms.digest), COORDINATOR, open.accepted);
            }
            for (txn, ended) in decisions.ended().iter() {
                self.ended.entry(txn).or_insert(ended);
            }
        }
        let kept = |ended: &Outcomes| ended.iter().map(|(txn, _)| txn).collect();
        let logs = view.decisions.iter();
        let logs = logs.map(|log| (log.open().clone(), kept(log.ended())));
        self.logs = logs.collect();
        for (&id, stored) in &view.participants {
            self.observe_disk(id, stored);
        }
        self.observe_words(view);
    }

    fn observe_disk(&mut self, id: ParticipantId, stored: &Stored<'_>) {
        for (&txn, branch) in stored.branches {
            let key = (txn, branch.digest);
            self.observe_branch(id, key, &branch.state);
        }
        for (&key, &outcome) in stored.effects {
            self.outcomes.entry(key).or_default().insert(id, outcome);
            self.effects.entry(key).or_default().insert(id, outcome);
        }
        self.disks
            .insert(id, (stored.horizon, stored.branches.clone()));
    }

    fn observe_branch(&mut self, id: ParticipantId, key: Key, state: &BranchState) {
        let (vote, outcome) = match state {
            BranchState::Prepared {
                terms, accepted, ..
            } => {
                self.add_terms(key.0, terms);
                if let Some(accepted) = accepted {
                    self.accept(key, id, *accepted);
                }
                (Some(Vote::Yes), None)
            }
            BranchState::PreCommitted { terms, ballot, .. } => {
                self.add_terms(key.0, terms);
                let (ballot, value) = (*ballot, Decision::Commit);
                self.accept(key, id, Accepted { ballot, value });
                (Some(Vote::Yes), Some(Decision::Commit))
            }
            BranchState::Read { terms, .. } => {
                self.add_terms(key.0, terms);
                (Some(Vote::Read), None)
            }
            BranchState::Committed => (Some(Vote::Yes), Some(Decision::Commit)),
            BranchState::Aborted => (None, Some(Decision::Abort)),
            BranchState::Refused(_) => (Some(Vote::No), Some(Decision::Abort)),
        };
        if let Some(vote) = vote {
            self.votes.entry(key).or_default().entry(id).or_insert(vote);
        }
        if let Some(outcome) = outcome {
            let known = self.outcomes.entry(key).or_default();
            known.entry(id).or_insert(outcome);
        }
    }

    fn observe_words(&mut self, view: &View<'_>) {
        for told in &view.replies {
            match (told.reply, told.digest) {
                (Reply::Committed { .. }, Some(digest)) => {
                    self.told_committed.insert((told.txn, digest));
                }
                // If the id belongs to another content, this content is aborted.
                (Reply::Aborted(_) | Reply::IdInUse, digest) => {
                    self.told_aborted.insert((told.txn, digest));
                    if let Some(digest) = digest
                        && !self.is_recorded((told.txn, digest))
                    {
                        self.closed.insert((told.txn, digest));
                    }
                }
                _ => {}
            }
        }
        // A participant with a branch for another content under the same id answers NO. Its disk
        // has no tombstone for the refused content, so the history learns of this NO only from the
        // answer.
        for sent in &view.answers {
            if matches!(sent.answer, Answer::No { .. }) {
                let votes = self.votes.entry((sent.txn, sent.digest)).or_default();
                votes.entry(sent.from).or_insert(Vote::No);
            }
        }
    }

    fn accept(&mut self, key: Key, by: ParticipantId, accepted: Accepted) {
        let at = self.accepts.entry(key).or_default();
        let at = at.entry(accepted.ballot).or_default();
        at.entry(by).or_insert(accepted.value);
    }

    /// Whether this content has a record that has not ended.
    pub(super) fn is_open(&self, key: Key) -> bool {
        self.is_recorded(key) && !self.ended.contains_key(&key.0)
    }

    /// Whether an applied horizon has passed `txn` and no record of it is open.
    pub(super) fn is_over(&self, txn: TxnId) -> bool {
        let recorded = self.records.get(&txn);
        let open = recorded.is_some_and(|(digest, _)| self.is_open((txn, *digest)));
        self.horizon.covers(txn) && !open
    }

    pub(super) fn is_recorded(&self, (txn, digest): Key) -> bool {
        self.records
            .get(&txn)
            .is_some_and(|(own, _)| *own == digest)
    }

    /// The YES voters according to the PreCommit record. Without a record, all participants that
    /// have voted YES.
    pub(super) fn voters(&self, key: Key) -> BTreeSet<ParticipantId> {
        match self.records.get(&key.0) {
            Some((digest, voters)) if *digest == key.1 => voters.iter().copied().collect(),
            _ => {
                let votes = self.votes.get(&key).into_iter().flatten();
                votes
                    .filter(|(_, vote)| **vote == Vote::Yes)
                    .map(|(id, _)| *id)
                    .collect()
            }
        }
    }

    /// Whether every listed participant has voted YES or READ.
    pub(super) fn all_voted(&self, key: Key) -> bool {
        let Some(terms) = self.terms.get(&key) else {
            return false;
        };
        terms.participants.iter().all(|id| {
            let vote = self.votes.get(&key).and_then(|votes| votes.get(id));
            matches!(vote, Some(Vote::Yes | Vote::Read))
        })
    }

    /// The chosen values with their ballots, lowest first.
    pub(super) fn chosen(&self, key: Key) -> Vec<Accepted> {
        let voters = self.voters(key);
        let alone = self
            .terms
            .get(&key)
            .is_some_and(|terms| terms.mode == Mode::TwoPhase)
            || voters.is_empty();
        let mut chosen = Vec::new();
        for (&ballot, accepts) in self.accepts.get(&key).into_iter().flatten() {
            let by = |id: &ParticipantId| accepts.get(id).copied();
            let witnessed = voters.iter().any(|id| accepts.contains_key(id));
            let value = match by(&COORDINATOR) {
                Some(value) if witnessed || alone => Some(value),
                _ if ballot.is_peer()
                    && self.all_voted(key)
                    && voters.iter().all(|v| by(v).is_some()) =>
                {
                    voters.iter().find_map(by)
                }
                _ => None,
            };
            chosen.extend(value.map(|value| Accepted { ballot, value }));
        }
        chosen
    }
}
