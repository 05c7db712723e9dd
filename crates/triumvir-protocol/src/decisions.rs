//! The replicated state: one acceptor for each transaction, the horizon, the epoch and the registry
//! of participants.

mod commits;
mod effect;
mod journals;
mod lineage;
mod losses;
mod lost;
mod outcomes;
mod outside;
mod registry;
mod revocations;
mod saga_attempts;
mod saga_doubts;
mod saga_family;
mod saga_runs;
mod saga_starts;
mod saga_successors;
mod sagas;
mod segments;
mod shelving;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub use commits::Commits;
pub use effect::Effect;
pub use lineage::{ClusterId, Lineage, LogMark, Stretch};
pub use losses::{Loss, Losses};
pub use lost::Past;
pub use outcomes::{Ended, Outcome, Outcomes};
pub use outside::{ClaimStep, Note, Outside, OutsideResource, Verdict};
pub use registry::{Registration, RegistrationRefused};
pub use revocations::{Logout, Revocation, Revocations, Revoked};
pub use segments::{Item, SegmentShelf, Segments, Span};

use crate::sagas::Sagas;
use crate::{
    AbortReason, Accepted, AuditEntry, Ballot, Decision, Digest, Epoch, Failed, Horizon,
    HorizonNotice, ParticipantId, Record, ReplicaId, Rules, Terms, TxnId,
};

/// The state that every replica derives from the log.
///
/// `apply` is pure and deterministic: the same records in the same order give the same state on
/// every replica. A record whose condition does not hold changes nothing. The leader that proposed
/// it then continues from the current state. What only the leader needs is in
/// [`Coordinator`](crate::Coordinator).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Decisions {
    rules: Rules,
    open: BTreeMap<TxnId, Open>,
    ended: Outcomes,
    commits: Commits,
    /// For each participant, the number of records in `open` for which it voted YES. No entry is zero.
    open_votes: BTreeMap<ParticipantId, usize>,
    horizon: Horizon,
    epoch: Epoch,
    leader: Option<ReplicaId>,
    registry: BTreeMap<ParticipantId, Registration>,
    names: BTreeMap<Arc<str>, ParticipantId>,
    journals: BTreeMap<ParticipantId, u64>,
    ended_otherwise: EndedOtherwise,
    feature_level: u32,
    audit: VecDeque<AuditEntry>,
    failed: VecDeque<Failed>,
    drains: BTreeMap<Arc<str>, Drain>,
    revocations: Revocations,
    losses: Losses,
    past: Past,
    outside: Outside,
    sagas: Sagas,
    lineage: Option<Lineage>,
    /// Set by the last record that a replica applies, so no snapshot has it.
    went_back: bool,
}

/// An operator's last word on whether a participant refuses new transactions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Drain {
    /// The log index of the record. A participant ignores what is older than the last one that it has seen.
    pub index: u64,
    /// Whether the participant refuses new transactions.
    pub drained: bool,
}

/// Descriptions of branches that ended differently from the decision, kept until the transaction is
/// forgotten.
pub type EndedOtherwise = BTreeMap<TxnId, BTreeMap<ParticipantId, Arc<str>>>;

/// A transaction that has a record and has not ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Open {
    /// The participants, the mode and the digest.
    pub terms: Terms,
    /// The participants that voted YES.
    pub voters: Arc<[ParticipantId]>,
    /// The decision that the coordinator accepted last, and its ballot.
    pub accepted: Accepted,
}

/// What the log says about a transaction. [`Phase`](crate::Phase) lists the other types that
/// describe a transaction's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordState<'a> {
    /// There is no record, and the id is above the horizon.
    Absent,
    /// There is no record, and the id is at or below the horizon: the transaction is over.
    Forgotten,
    /// There is a record, and the transaction has not ended.
    Open(&'a Open),
    /// The transaction has ended.
    Ended(Ended),
}

impl Decisions {
    /// How many actions of operators are kept.
    pub const AUDIT_MAX: usize = 1000;
    /// How many failed transactions are kept.
    pub const FAILED_MAX: usize = 1000;

    /// The empty state.
    pub fn new(rules: Rules) -> Self {
        Self {
            rules,
            ..Self::default()
        }
    }

    /// Applies the record at log `index`. The record must have passed [`Record::check`].
    pub fn apply(&mut self, index: u64, record: Record) -> Effect {
        if let Some(lineage) = &mut self.lineage {
            lineage.extend(index, &record);
        }
        match record {
            Record::PreCommit { txn, terms, voters } => self.apply_pre_commit(txn, terms, voters),
            Record::Abort {
                txn,
                digest,
                reason,
            } => self.apply_abort(txn, digest, reason),
            Record::Accept {
                txn,
                ballot,
                value,
                expected,
            } => self.apply_accept(txn, Accepted { ballot, value }, expected),
            Record::End { txn, outcome } => self.apply_end(txn, outcome),
            Record::Horizon(horizon) => self.apply_horizon(horizon),
            Record::Activate { replica, nonce } => {
                (self.epoch, self.leader) = (Epoch(index), Some(replica));
                Effect::Activated {
                    epoch: self.epoch,
                    replica,
                    nonce,
                }
            }
            Record::Register(register) => Effect::Registered {
                nonce: register.nonce,
                result: self.apply_register(register),
            },
            Record::Remove { participant } => self.apply_remove(participant),
            Record::EndedOtherwise {
                txn,
                participant,
                how,
            } => self.apply_ended_otherwise(txn, participant, how),
            Record::FeatureLevel(level) if level > self.feature_level => {
                self.feature_level = level;
                Effect::FeatureLevel(level)
            }
            Record::Audit(entry) => {
                keep_last(&mut self.audit, Self::AUDIT_MAX, entry.clone());
                Effect::Audited(entry)
            }
            Record::Failed(failed) => {
                keep_last(&mut self.failed, Self::FAILED_MAX, failed);
                Effect::Nothing
            }
            Record::Drain { name, drained } if self.names.contains_key(&name) => {
                self.drains.insert(name.clone(), Drain { index, drained });
                Effect::Drain(name)
            }
            Record::FeatureLevel(_) | Record::Drain { .. } => Effect::Nothing,
            Record::Loss { name, loss } => self.apply_loss(name, loss),
            Record::Acknowledge(name) => self.apply_acknowledge(name),
            Record::Decide {
                txn,
                digest,
                outcome,
            } => self.apply_decide(txn, digest, outcome),
            Record::Close => self.apply_close(),
            Record::Found(cluster) => self.apply_found(index, cluster),
            Record::Compare { name, mark } => self.apply_compare(name, mark),
            Record::Confirmed(numbers) => self.apply_confirmed(&numbers),
            Record::Outside(record) => self.apply_outside(record),
            Record::Saga(now, record) => self.apply_saga(now, record),
            Record::Revoke(word) => self.apply_revocation(*word, true),
            Record::Allow(word) => self.apply_revocation(*word, false),
            Record::LogOut(logout) => self.apply_logout(logout),
        }
    }

    fn apply_ended_otherwise(&mut self, txn: TxnId, by: ParticipantId, how: Arc<str>) -> Effect {
        let known = self.ended_otherwise.get(&txn);
        if !known.is_some_and(|parts| parts.contains_key(&by)) {
            self.doubt_sagas_at(txn, by, &how);
        }
        if self.record_state(txn) != RecordState::Forgotten {
            let parts = self.ended_otherwise.entry(txn).or_default();
            parts.entry(by).or_insert(how);
        }
        Effect::EndedOtherwise(txn, by)
    }

    fn apply_pre_commit(
        &mut self,
        txn: TxnId,
        terms: Terms,
        voters: Arc<[ParticipantId]>,
    ) -> Effect {
        self.require_result(txn, terms.digest);
        if self.record_state(txn) == RecordState::Absent {
            let accepted = Accepted {
                ballot: Ballot::ZERO,
                value: Decision::Commit,
            };
            for voter in voters.iter() {
                *self.open_votes.entry(*voter).or_default() += 1;
            }
            self.open.insert(
                txn,
                Open {
                    terms,
                    voters,
                    accepted,
                },
            );
            self.queue_signals(txn);
        }
        Effect::Transaction(txn)
    }

    fn end_aborted(&mut self, txn: TxnId, digest: Option<Digest>, reason: AbortReason) {
        let ended = Ended {
            digest,
            outcome: Decision::Abort,
            reason: Some(reason),
        };
        self.end(txn, ended);
    }

    fn apply_abort(&mut self, txn: TxnId, digest: Option<Digest>, reason: AbortReason) -> Effect {
        let state = self.record_state(txn);
        let forgotten = state == RecordState::Forgotten && self.rules.abort_forgotten();
        if state == RecordState::Absent || forgotten {
            self.end_aborted(txn, digest, reason);
        }
        Effect::Transaction(txn)
    }

    fn apply_accept(&mut self, txn: TxnId, accept: Accepted, expected: Ballot) -> Effect {
        if let Some(open) = self.open.get_mut(&txn)
            && (open.accepted.ballot == expected || self.rules.accept_unexpected())
            && accept.ballot > open.accepted.ballot
        {
            open.accepted = accept;
        }
        Effect::Transaction(txn)
    }

    fn apply_end(&mut self, txn: TxnId, outcome: Decision) -> Effect {
        if let Some(open) = self.open.remove(&txn) {
            for voter in open.voters.iter() {
                if let Some(count) = self.open_votes.get_mut(voter) {
                    *count -= 1;
                }
            }
            self.open_votes.retain(|_, count| *count > 0);
            let reason = (outcome == Decision::Abort).then_some(AbortReason::Fenced);
            let digest = Some(open.terms.digest);
            if outcome == Decision::Commit {
                self.commits.add(txn);
                self.doubt_sagas_at_removed(txn, &open.voters);
            }
            self.end(
                txn,
                Ended {
                    digest,
                    outcome,
                    reason,
                },
            );
        }
        Effect::Transaction(txn)
    }

    fn end(&mut self, txn: TxnId, ended: Ended) {
        self.ended.insert(txn, ended);
        self.outside.on_ended(txn, ended);
        self.on_bound_ended(txn, ended);
    }

    fn apply_horizon(&mut self, horizon: Horizon) -> Effect {
        let waits = self.rules.horizon_waits() && self.open.range(..=horizon.0).next().is_some();
        if horizon <= self.horizon || waits {
            return Effect::Nothing;
        }
        self.horizon = horizon;
        self.ended.forget(horizon);
        self.commits.forget(horizon);
        self.forget_past();
        self.forget_outside(horizon);
        self.release_forgotten();
        let open = &self.open;
        self.ended_otherwise
            .retain(|txn, _| !horizon.covers(*txn) || open.contains_key(txn));
        Effect::Horizon(horizon)
    }

    /// The horizon notice for `participant`.
    pub fn horizon_notice(&self, participant: ParticipantId) -> HorizonNotice {
        self.notice_at(self.horizon, participant)
    }

    pub(crate) fn notice_at(&self, horizon: Horizon, participant: ParticipantId) -> HorizonNotice {
        if self.rules.open_unexcepted() {
            return HorizonNotice {
                horizon,
                ..HorizonNotice::default()
            };
        }
        let below = self.open.range(..=horizon.0);
        let mut listing = below
            .filter(|(_, open)| open.terms.lists(participant))
            .map(|(txn, _)| *txn);
        let open = listing.by_ref().take(HorizonNotice::OPEN_MAX).collect();
        let left_out = listing.next();
        let horizon = left_out.map_or(horizon, |txn| Horizon(txn.before()));
        let lost = match self.rules.lost_is_over() {
            true => Horizon::default(),
            false => self.past.bound,
        };
        HorizonNotice {
            horizon,
            open,
            lost,
        }
    }

    /// What the log says about `txn`.
    pub fn record_state(&self, txn: TxnId) -> RecordState<'_> {
        if let Some(open) = self.open.get(&txn) {
            RecordState::Open(open)
        } else if let Some(ended) = self.ended.get(txn) {
            RecordState::Ended(ended)
        } else if let Some(ended) = self.past.outcomes.get(txn) {
            RecordState::Ended(ended)
        } else if let Some(ended) = self.outside.kept.get(&txn) {
            RecordState::Ended(*ended)
        } else if self.horizon.covers(txn) {
            RecordState::Forgotten
        } else {
            RecordState::Absent
        }
    }

    /// The transactions that have a record and have not ended, oldest first.
    pub fn open(&self) -> &BTreeMap<TxnId, Open> {
        &self.open
    }

    /// For each participant, the number of open records for which it voted YES. Participants without
    /// such a record are left out.
    pub fn open_votes(&self) -> &BTreeMap<ParticipantId, usize> {
        &self.open_votes
    }

    /// The transactions that have ended and are not yet forgotten, oldest first.
    pub fn ended(&self) -> &Outcomes {
        &self.ended
    }

    /// The committed transactions in the order in which they ended.
    pub fn commits(&self) -> &Commits {
        &self.commits
    }

    /// The branches that ended differently from the decision.
    pub fn ended_otherwise(&self) -> &EndedOtherwise {
        &self.ended_otherwise
    }

    /// The horizon. Transactions at or below it are over, except those that are
    /// [`open`](Self::open).
    pub fn horizon(&self) -> Horizon {
        self.horizon
    }

    /// The feature level that the cluster uses.
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// What operators have asked for, oldest first. Only the last [`Self::AUDIT_MAX`] entries are kept.
    pub fn audit(&self) -> &VecDeque<AuditEntry> {
        &self.audit
    }

    /// The transactions that failed last, oldest first. At most [`Self::FAILED_MAX`] are kept.
    pub fn failed(&self) -> &VecDeque<Failed> {
        &self.failed
    }

    /// What operators have last said about draining participants, by the participant's name.
    pub fn drains(&self) -> &BTreeMap<Arc<str>, Drain> {
        &self.drains
    }

    /// The log index of the last activation.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The replica that was activated last.
    pub fn leader(&self) -> Option<ReplicaId> {
        self.leader
    }

    /// Every participant that was ever registered.
    pub fn participants(&self) -> &BTreeMap<ParticipantId, Registration> {
        &self.registry
    }

    /// The participant that currently holds `name`.
    pub fn participant(&self, name: &str) -> Option<ParticipantId> {
        self.names.get(name).copied()
    }

    /// Rebuilds the state from a snapshot. The arguments are the values that the methods above
    /// returned when the snapshot was made. The feature level, the actions of operators, the failed
    /// transactions, the drained participants and the numbers of journals are not restored: the caller then applies
    /// their records. See also [`with_past`](Self::with_past).
    pub fn restore(
        rules: Rules,
        open: BTreeMap<TxnId, Open>,
        (ended, commits): (Outcomes, Commits),
        horizon: Horizon,
        activation: (Epoch, Option<ReplicaId>),
        registry: BTreeMap<ParticipantId, Registration>,
        ended_otherwise: EndedOtherwise,
    ) -> Self {
        let names = registry
            .iter()
            .filter(|(_, entry)| entry.is_current())
            .map(|(id, entry)| (entry.name.clone(), *id))
            .collect();
        let mut open_votes = BTreeMap::new();
        for voter in open.values().flat_map(|open| open.voters.iter()) {
            *open_votes.entry(*voter).or_default() += 1;
        }
        let (epoch, leader) = activation;
        Self {
            rules,
            open,
            ended,
            commits,
            open_votes,
            horizon,
            epoch,
            leader,
            registry,
            names,
            ended_otherwise,
            ..Self::default()
        }
    }
}

fn keep_last<T>(last: &mut VecDeque<T>, max: usize, entry: T) {
    if last.len() == max {
        last.pop_front();
    }
    last.push_back(entry);
}
