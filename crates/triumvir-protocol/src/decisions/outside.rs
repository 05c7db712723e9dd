//! Outside resources: names under which the caller prepares and commits by itself, as XA does. They have no session and
//! no vote. docs/internals/protocol.md, *Outside resources*, has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Decisions, Effect, Ended, RecordState};
use crate::{Claim, Confirmation, Decision, Digest, Horizon, OutsideRecord, Reply, TxnId};

/// For how long a note stays: 30 days.
const NOTED_MILLIS: u64 = 30 * 24 * 3600 * 1000;
/// How many notes a resource keeps.
const NOTES_MAX: usize = 100_000;

/// What the log says about outside resources.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Outside {
    /// Transactions that have not ended, and commits that a resource has not confirmed.
    pub claims: BTreeMap<TxnId, Claim>,
    /// The outcomes of those claims that are committed. The horizon does not forget them.
    pub kept: BTreeMap<TxnId, Ended>,
    /// By name.
    pub resources: BTreeMap<Arc<str>, OutsideResource>,
}

/// What the log says about one outside resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct OutsideResource {
    /// The claims that name it, and that it has not confirmed. Some may be undecided.
    pub unconfirmed: BTreeSet<TxnId>,
    /// The commits above the horizon that it has confirmed.
    pub confirmed: BTreeSet<TxnId>,
    /// Branches that nobody has seen end as decided.
    pub notes: BTreeMap<TxnId, Note>,
    /// An operator has said that it is gone, and no transaction has named it since.
    pub forgotten: bool,
}

/// Keeps a confirmation beyond the horizon. If the branch is found after all, it is not rolled back.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Note {
    /// Whether the resource owed a commit.
    pub was_owed: bool,
    /// How the branch ended against the decision. Empty if it was only absent.
    pub otherwise: Arc<str>,
    /// The note goes when the horizon passes this time, in milliseconds since the Unix epoch.
    pub until_millis: u64,
}

/// What a leader does with a request to commit that names outside resources.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClaimStep {
    /// Propose the claim, and ask again when it is applied.
    Propose,
    /// Give the participants' parts to the coordinator.
    Begin,
    /// Answer the caller.
    Reply(Reply),
}

/// What becomes of a branch that is prepared at an outside resource.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Verdict {
    /// The transaction is committed, and the resource owes this.
    Commit,
    /// The transaction is aborted, over, or recorded without this resource.
    Rollback,
    /// The transaction has a record, and is not decided.
    Wait,
    /// The transaction has no record. It may still commit, until Abort is recorded.
    NoRecord,
    /// The resource has confirmed the commit. If the branch is still there, an operator must look.
    Confirmed,
    /// The transaction is from before a restore, and the outcome is not known.
    Lost,
}

impl Decisions {
    /// What the log says about outside resources.
    pub fn outside(&self) -> &Outside {
        &self.outside
    }

    /// Sets what the log says about outside resources. For snapshots.
    #[must_use]
    pub fn with_outside(self, outside: Outside) -> Self {
        Self { outside, ..self }
    }

    /// The next step of a request to commit. `alone` means that it has no parts for participants.
    pub fn claim_step(&self, txn: TxnId, claim: &Claim, alone: bool) -> ClaimStep {
        match self.record_state(txn) {
            RecordState::Absent => match self.outside.claims.get(&txn) {
                None if !alone && self.rules.begin_unclaimed() => ClaimStep::Begin,
                None => ClaimStep::Propose,
                Some(first) if first.digest == claim.digest => ClaimStep::Begin,
                Some(_) => ClaimStep::Reply(Reply::IdInUse),
            },
            _ if !alone => ClaimStep::Begin,
            RecordState::Ended(ended) if ended.covers(claim.digest) => {
                ClaimStep::Reply(Reply::ended(ended))
            }
            RecordState::Ended(_) | RecordState::Open(_) => ClaimStep::Reply(Reply::IdInUse),
            RecordState::Forgotten => ClaimStep::Reply(Reply::Expired),
        }
    }

    /// What becomes of a branch of `txn` at the resource `name`. `is_committed` means that the leader has evidence of the
    /// commit, although the record has not ended.
    pub fn verdict(&self, name: &str, txn: TxnId, is_committed: bool) -> Verdict {
        let resource = self.outside.resources.get(name);
        if self
            .recorded_claim(txn)
            .is_some_and(|claim| claim.names.iter().any(|own| **own == *name))
        {
            let is_decided = is_committed || self.outside.kept.contains_key(&txn);
            return if !is_decided && !self.rules.commit_undecided() {
                Verdict::Wait
            } else if resource.is_some_and(|resource| resource.unconfirmed.contains(&txn)) {
                Verdict::Commit
            } else {
                Verdict::Confirmed
            };
        }
        if resource.is_some_and(|resource| resource.has_confirmed(txn)) {
            return Verdict::Confirmed;
        }
        match self.record_state(txn) {
            RecordState::Absent if !self.rules.rollback_unrecorded() => Verdict::NoRecord,
            RecordState::Ended(ended) if ended.outcome == Decision::Abort => Verdict::Rollback,
            _ if self.past.restored.covers(txn) && !self.rules.lost_rolled_back() => Verdict::Lost,
            _ => Verdict::Rollback,
        }
    }

    /// The claim of `txn`, if the content that it belongs to has a record.
    fn recorded_claim(&self, txn: TxnId) -> Option<&Claim> {
        let claim = self.outside.claims.get(&txn)?;
        let is_open = || self.open.get(&txn).map(|open| open.terms.digest) == Some(claim.digest);
        (self.outside.kept.contains_key(&txn) || is_open()).then_some(claim)
    }

    pub(super) fn apply_outside(&mut self, record: OutsideRecord) -> Effect {
        match record {
            OutsideRecord::Claim { txn, claim, alone } => {
                return Effect::Outside(self.apply_claim(txn, claim, alone).then_some(txn));
            }
            OutsideRecord::Confirm { name, txns, how } => {
                for txn in txns.iter() {
                    self.confirm(&name, *txn, &how);
                }
            }
            OutsideRecord::Forget(name) => self.apply_forget(&name),
        }
        Effect::Outside(None)
    }

    /// Returns whether this ends the transaction.
    fn apply_claim(&mut self, txn: TxnId, claim: Claim, alone: bool) -> bool {
        if self.record_state(txn) != RecordState::Absent || self.outside.claims.contains_key(&txn) {
            return false;
        }
        self.require_result(txn, claim.digest);
        if self.record_state(txn) != RecordState::Absent {
            return true;
        }
        for name in claim.names.iter() {
            let resource = self.outside.resources.entry(name.clone()).or_default();
            resource.unconfirmed.insert(txn);
            resource.forgotten = false;
        }
        let digest = claim.digest;
        self.outside.claims.insert(txn, claim);
        if alone {
            self.commits.add(txn);
            self.end(txn, Ended::committed(digest));
        }
        alone
    }

    fn confirm(&mut self, name: &Arc<str>, txn: TxnId, how: &Confirmation) {
        let is_recorded = self.recorded_claim(txn).is_some();
        let until_millis = self.horizon.0.max(txn).millis() + NOTED_MILLIS;
        let resource = self.outside.resources.entry(name.clone()).or_default();
        let was_owed = is_recorded && resource.unconfirmed.remove(&txn);
        if was_owed {
            resource.confirmed.insert(txn);
        }
        let otherwise = match how {
            Confirmation::Absent if was_owed => Some("".into()),
            Confirmation::Otherwise(how) => Some(how.clone()),
            Confirmation::Committed | Confirmation::Absent => None,
        };
        if let Some(otherwise) = otherwise {
            let note = Note {
                was_owed: resource.has_confirmed(txn),
                otherwise,
                until_millis,
            };
            resource.notes.insert(txn, note);
            if resource.notes.len() > NOTES_MAX {
                resource.notes.pop_first();
            }
        }
        self.outside.release_if_confirmed(txn);
        if let Confirmation::Otherwise(how) = how {
            self.doubt_sagas(txn, name, how);
        }
        self.move_sagas(txn);
    }

    fn apply_forget(&mut self, name: &Arc<str>) {
        let Some(resource) = self.outside.resources.get_mut(name) else {
            return;
        };
        resource.forgotten = true;
        for txn in resource.unconfirmed.clone() {
            if self.sagas.is_bound(txn) {
                self.doubt_sagas(
                    txn,
                    name,
                    "it was forgotten, perhaps before it had committed",
                );
            }
            self.confirm(name, txn, &Confirmation::Absent);
        }
    }

    /// The horizon has moved.
    pub(super) fn forget_outside(&mut self, horizon: Horizon) {
        let below = self.outside.claims.range(..=horizon.0).map(|(txn, _)| *txn);
        let is_over = |txn: &TxnId| {
            let is_kept = self.outside.kept.contains_key(txn) && !self.rules.forget_owed();
            !is_kept && !self.open.contains_key(txn)
        };
        for txn in below.filter(is_over).collect::<Vec<_>>() {
            self.outside.withdraw(txn);
        }
        self.outside.resources.retain(|_, resource| {
            let OutsideResource {
                unconfirmed,
                confirmed,
                notes,
                ..
            } = resource;
            *confirmed = confirmed.split_off(&horizon.0.after());
            notes.retain(|_, note| note.until_millis > horizon.0.millis());
            !(unconfirmed.is_empty() && confirmed.is_empty() && notes.is_empty())
        });
    }
}

impl Ended {
    /// The outcome of a commit.
    pub fn committed(digest: Digest) -> Self {
        Self {
            digest: Some(digest),
            outcome: Decision::Commit,
            reason: None,
        }
    }
}

impl Outside {
    /// The transaction has ended.
    pub(super) fn on_ended(&mut self, txn: TxnId, ended: Ended) {
        match self.claims.get(&txn) {
            Some(claim) if ended == Ended::committed(claim.digest) => {
                self.kept.insert(txn, ended);
                self.release_if_confirmed(txn);
            }
            Some(_) => self.withdraw(txn),
            None => {}
        }
    }

    /// Drops the claims that were undecided when the cluster was lost.
    pub(super) fn lose_undecided(&mut self) {
        let all = self.claims.keys().copied();
        let undecided: Vec<_> = all.filter(|txn| !self.kept.contains_key(txn)).collect();
        undecided.into_iter().for_each(|txn| self.withdraw(txn));
    }

    fn release_if_confirmed(&mut self, txn: TxnId) {
        let Some(claim) = self.claims.get(&txn) else {
            return;
        };
        let mut named = claim.names.iter().filter_map(|at| self.resources.get(at));
        if !named.any(|resource| resource.unconfirmed.contains(&txn))
            && self.kept.remove(&txn).is_some()
        {
            self.claims.remove(&txn);
        }
    }

    /// Drops a claim, so that no resource owes anything for it.
    fn withdraw(&mut self, txn: TxnId) {
        self.kept.remove(&txn);
        let claim = self.claims.remove(&txn);
        for name in claim.iter().flat_map(|claim| claim.names.iter()) {
            if let Some(resource) = self.resources.get_mut(name) {
                resource.unconfirmed.remove(&txn);
                resource.confirmed.remove(&txn);
            }
        }
    }
}

impl OutsideResource {
    /// Whether it is known to have confirmed the commit of `txn`.
    pub fn has_confirmed(&self, txn: TxnId) -> bool {
        self.confirmed.contains(&txn) || self.notes.get(&txn).is_some_and(|note| note.was_owed)
    }

    /// How its branch of `txn` ended against the decision, if it did.
    pub fn otherwise(&self, txn: TxnId) -> Option<&str> {
        Some(&*self.notes.get(&txn)?.otherwise).filter(|how| !how.is_empty())
    }
}

#[cfg(test)]
mod tests;
