//! Ties sagas to the outcomes of their transactions. docs/internals/sagas.md has the rules.

use std::sync::Arc;

use super::sagas::Applied;
use super::{Decisions, Ended, RecordState};
use crate::sagas::{
    Claimant, NO_VALUE, Need, Offer, Progress, Refusal, Release, Saga, SagaName, StepKind, Then,
    released,
};
use crate::{AbortReason, Decision, Digest, Record, TxnId};

/// The digest of a transaction without parts. It is no hash, so no content has it.
const NO_PARTS: Digest = Digest([0xff; 32]);

impl Decisions {
    pub(super) fn apply_saga_claim(
        &mut self,
        name: &SagaName,
        txn: TxnId,
        offer: &Offer,
        (timeout, by): (u64, Option<Claimant>),
    ) -> Applied {
        let (rules, now) = (self.saga_rules(), self.sagas.now);
        let (declared, kind) = (self.declared_of(name), self.sagas.kinds().get(name.kind()));
        let trails = kind.map(|kind| kind.trails.clone()).unwrap_or_default();
        self.apply_to(name, |saga| {
            if saga.learn(rules, &declared, offer, by.is_some()) {
                saga.settle(rules, &declared, now);
                saga.claim(rules, (&declared, &trails), txn, offer, (timeout, by), now);
            }
            Ok(())
        })
    }

    /// Whether `txn` can still get a record. A call with heartbeats outlives the horizon, because it has no parts.
    #[doc(hidden)]
    pub fn is_undecided(&self, txn: TxnId) -> bool {
        match self.record_state(txn) {
            RecordState::Absent => true,
            RecordState::Forgotten if !self.rules.long_call_expires() => {
                let attempt = self
                    .sagas
                    .attempted(txn)
                    .and_then(|saga| saga.attempt.as_ref());
                attempt.is_some_and(|attempt| attempt.beat.is_some())
            }
            _ => false,
        }
    }

    /// Aborts an attempt that was undecided.
    pub(super) fn abort_attempt(&mut self, txn: TxnId) {
        if matches!(
            self.record_state(txn),
            RecordState::Absent | RecordState::Forgotten
        ) {
            self.end_aborted(txn, None, AbortReason::Decided);
        }
    }

    pub(super) fn apply_heartbeat(&mut self, txn: TxnId, progress: Option<Progress>) -> Applied {
        let name = self.sagas.attempts().get(&txn).cloned();
        let (rules, now) = (self.saga_rules(), self.sagas.now);
        self.apply_to(&name.ok_or(Refusal::NotBound)?, |saga| {
            saga.beat(rules, progress, now)
        })
    }

    /// What the saga of the attempt `txn` will need from a worker if that commits now. `passed` and `then` are those of records which are
    /// not applied yet. A step that it has done before is left out, so that a loop does not keep its worker.
    #[doc(hidden)]
    pub fn need_after(
        &self,
        txn: TxnId,
        passed: &[Arc<str>],
        then: Option<&Then>,
        now: u64,
    ) -> Option<(SagaName, Need)> {
        let (name, saga) = self.after_passing(txn, passed).ok()?;
        let mut saga = saga.into_owned();
        let attempt = saga.attempt.take()?;
        let end = (NO_VALUE.into(), then.unwrap_or(&attempt.then));
        saga.finish(self.saga_rules(), Some(txn), end, now);
        saga.settle(self.saga_rules(), self.sagas.declared_for(name.kind()), now);
        let need = saga.whole_need()?;
        (saga.path.back || saga.path.repeats == 0).then(|| (name.clone(), need))
    }

    /// Why a Result record would be refused, or would make the saga stuck, with the name that is to blame. `txn` is undecided.
    pub fn check_result<'a>(
        &self,
        txn: TxnId,
        has_parts: bool,
        result: (&str, &'a Then),
    ) -> Result<(), (Refusal, &'a str)> {
        self.check_result_after(txn, &[], has_parts, result)
    }

    /// The same, if a Passed record with these results precedes it.
    #[doc(hidden)]
    pub fn check_result_after<'a>(
        &self,
        txn: TxnId,
        passed: &[Arc<str>],
        has_parts: bool,
        (value, then): (&str, &'a Then),
    ) -> Result<(), (Refusal, &'a str)> {
        let (name, saga) = match self.after_passing(txn, passed) {
            Ok(found) => found,
            // It only starts or signals sagas.
            Err(Refusal::NotBound) if self.sagas.is_bound(txn) => return Ok(()),
            Err(refusal) => return Err((refusal, "")),
        };
        let first = saga
            .attempt
            .as_ref()
            .and_then(|attempt| attempt.result.as_ref());
        let acts_alone = saga.current().is_some_and(|step| step.kind.acts_alone());
        let refusal = match first {
            Some(_) if has_parts => return Ok(()),
            Some(_) => Refusal::TransactionOver,
            None if has_parts && acts_alone => Refusal::CallWithParts,
            None if !saga.path.back && !saga.has_room_for_result(self.saga_rules(), value) => {
                Refusal::TooLarge
            }
            None if saga.substitute(then).is_some() => return Ok(()),
            None if saga.is_foreign(self.rules, then) => Refusal::OtherRelease,
            None => {
                saga.check_goto(self.saga_rules(), then.goto.as_ref())?;
                return self.check_children((name, &saga), then);
            }
        };
        Err((refusal, ""))
    }

    /// Whether `txn` has committed without parts.
    pub fn is_committed_without_parts(&self, txn: TxnId) -> bool {
        self.record_state(txn) == RecordState::Ended(Ended::committed(NO_PARTS))
    }

    fn note_trail(&mut self, txn: TxnId, then: &Then) -> Option<()> {
        let name = self.sagas.attempts().get(&txn)?.clone();
        let step = self.sagas.get(&name)?.witnessed()?;
        self.sagas
            .trails_mut(name.kind())?
            .note(step, *then != Then::default());
        Some(())
    }

    pub(super) fn apply_result(
        &mut self,
        txn: TxnId,
        digest: Option<Digest>,
        value: Arc<str>,
        then: Then,
    ) -> Applied {
        if !self.is_undecided(txn) {
            return Err(Refusal::TransactionOver);
        }
        if let Some(aborted) = digest
            .is_none()
            .then(|| self.require_receivers(txn))
            .flatten()
        {
            return aborted;
        }
        self.note_trail(txn, &then);
        let checked = self.check_result(txn, digest.is_some(), (&value, &then));
        let saga = self.sagas.attempted(txn);
        let attempt = saga.and_then(|saga| saga.attempt.as_ref());
        if let Err((refusal, culprit)) = checked {
            let acts_alone = saga
                .and_then(Saga::current)
                .is_some_and(|step| step.kind.acts_alone());
            let has_fields = self.feature_level() >= released::FIELDS_LEVEL;
            let how = match refusal {
                Refusal::NotBound | Refusal::TransactionOver => return Err(refusal),
                Refusal::CallWithParts => Release::Stuck,
                _ if acts_alone && has_fields => Release::TookEffect,
                _ if attempt.is_some_and(|one| one.by.is_some()) => Release::Fatal,
                _ => Release::Stuck,
            };
            let why = match culprit {
                "" => refusal.to_string(),
                culprit if acts_alone && !has_fields => {
                    format!("{refusal}: {culprit}{}", released::TOOK_EFFECT)
                }
                culprit => format!("{refusal}: {culprit}"),
            };
            return self.apply_release(txn, &how(Record::cut(&why).into()), None);
        }
        let is_first = attempt.is_some_and(|attempt| attempt.result.is_none());
        let mut then = saga.and_then(|saga| saga.substitute(&then)).unwrap_or(then);
        if let Some(name) = self.sagas.attempts().get(&txn).cloned() {
            if is_first {
                self.start_children(&name, txn, &mut then);
            }
            self.change_saga(&name, |saga| {
                let value = if saga.path.back {
                    NO_VALUE.into()
                } else {
                    value
                };
                if let Some(attempt) = saga.attempt.as_mut().filter(|_| is_first) {
                    attempt.result = Some((digest.unwrap_or(NO_PARTS), value));
                    attempt.then = then;
                }
            });
        }
        if digest.is_some() {
            return Ok(None);
        }
        let digest = (!self.rules.result_covers_all()).then_some(NO_PARTS);
        self.commits.add(txn);
        self.end(
            txn,
            Ended {
                digest,
                ..Ended::committed(NO_PARTS)
            },
        );
        Ok(Some(txn))
    }

    pub(super) fn apply_release(
        &mut self,
        txn: TxnId,
        how: &Release,
        traceback: Option<Arc<str>>,
    ) -> Applied {
        if !self.sagas.is_bound(txn) {
            // The attempt was taken back before its worker could say this.
            if let Release::Stuck(why) = how
                && !self.is_absent(txn)
                && !self.is_known_to_commit(txn)
            {
                self.stop_sagas(txn, why);
            }
            return Err(Refusal::NotBound);
        }
        if !self.is_undecided(txn) && !self.rules.release_open() {
            return Err(Refusal::TransactionOver);
        }
        self.release_sagas(txn, how, traceback);
        if !self.rules.release_unfenced() {
            self.abort_attempt(txn);
        }
        Ok(Some(txn))
    }

    /// Aborts `txn` if it is an attempt without a result for this content, or if its signal comes too late. Call this before a record can commit it.
    pub(super) fn require_result(&mut self, txn: TxnId, digest: Digest) {
        self.require_receivers(txn);
        let Some(attempt) = self
            .sagas
            .attempted(txn)
            .and_then(|saga| saga.attempt.as_ref())
        else {
            return;
        };
        let has_result = attempt
            .result
            .as_ref()
            .is_some_and(|(own, _)| *own == digest);
        if has_result && self.rules.move_at_pre_commit() {
            self.on_bound_ended(txn, Ended::committed(digest));
        } else if !has_result && !self.rules.commit_without_result() {
            let why = "the commit request had no step, or its leader was lost";
            let _ = self.apply_release(txn, &Release::Error(why.into()), None);
        }
    }

    pub(super) fn bound_sagas(&self, txn: TxnId) -> Vec<SagaName> {
        let started = self.sagas.starts().get(&txn).into_iter().flatten();
        started
            .chain(self.sagas.attempts().get(&txn))
            .cloned()
            .collect()
    }

    /// `txn` will never commit.
    fn release_sagas(&mut self, txn: TxnId, how: &Release, mut traceback: Option<Arc<str>>) {
        let (rules, now) = (self.saga_rules(), self.sagas.now);
        let has_room = self.sagas.has_room_for_failures();
        self.end_signals(txn, false);
        for name in self.bound_sagas(txn) {
            if self
                .sagas
                .get(&name)
                .is_some_and(|saga| saga.starting.is_some())
            {
                self.sagas.withdraw_start(rules, &name);
                continue;
            }
            self.change_saga(&name, |saga| {
                let worker = saga.worker().cloned();
                saga.remember(how, traceback.take(), has_room, now);
                saga.release(rules, txn, how, now);
                saga.credit(txn, worker);
            });
            self.sagas.count(name.kind(), |counts| match how {
                Release::Refused(_) => counts.refused += 1,
                Release::Later(..) => {}
                _ => counts.failed += 1,
            });
        }
    }

    /// The transaction has ended.
    pub(super) fn on_bound_ended(&mut self, txn: TxnId, ended: Ended) {
        if !self.sagas.is_bound(txn) {
            return;
        }
        if ended.outcome == Decision::Abort {
            let why = match ended.reason {
                Some(AbortReason::VoteTimeout(id)) if self.registry.contains_key(&id) => {
                    format!("{} did not vote in time", self.registry[&id].name)
                }
                _ => "the transaction was aborted".to_owned(),
            };
            // An abort does not stop the worker of a local step.
            let how = match self.sagas.attempted(txn) {
                Some(saga) if saga.is_at(StepKind::Local) => Release::Lapsed,
                _ => Release::Error,
            };
            return self.release_sagas(txn, &how(why.into()), None);
        }
        for name in self.bound_sagas(txn) {
            self.change_saga(&name, |saga| {
                let attempt = saga.attempt.iter_mut().map(|attempt| &mut attempt.binding);
                attempt
                    .chain(&mut saga.starting)
                    .for_each(|binding| binding.committed = true);
            });
        }
        self.queue_signals(txn);
        self.move_sagas(txn);
    }

    /// Moves the sagas of a committed transaction, if every outside resource has confirmed it.
    pub(super) fn move_sagas(&mut self, txn: TxnId) {
        if self.outside.kept.contains_key(&txn) && !self.rules.move_unconfirmed() {
            return;
        }
        let (rules, now) = (self.saga_rules(), self.sagas.now);
        self.end_signals(txn, true);
        for name in self.bound_sagas(txn) {
            if !self.is_bound_to_commit(&name) {
                continue;
            }
            if self.sagas.attempts().get(&txn) == Some(&name) {
                self.sagas
                    .count(name.kind(), |counts| counts.committed += 1);
            }
            self.change_saga(&name, |saga| {
                let worker = saga.worker().cloned();
                match saga.attempt.take().map(|one| (one.result, one.then)) {
                    None => (saga.starting, saga.replaces, saga.step.due) = (None, None, now),
                    Some((Some((_, value)), then)) => {
                        saga.finish(rules, Some(txn), (value, &then), now)
                    }
                    Some((None, _)) => {
                        saga.release(rules, txn, &Release::Error("no result".into()), now)
                    }
                }
                saga.credit(txn, worker);
            });
        }
    }

    fn is_bound_to_commit(&self, name: &SagaName) -> bool {
        self.sagas
            .get(name)
            .and_then(Saga::binding)
            .is_some_and(|binding| binding.committed)
    }

    /// The horizon has moved. A bound id at or below it that has no record can never get one.
    pub(super) fn release_forgotten(&mut self) {
        let attempts = self
            .sagas
            .attempts()
            .range(..=self.horizon.0)
            .map(|(txn, _)| *txn);
        let starts = self
            .sagas
            .starts()
            .range(..=self.horizon.0)
            .map(|(txn, _)| *txn);
        let senders = self.sagas.signalled().range(..=self.horizon.0);
        let senders = senders.map(|(txn, _)| *txn);
        for txn in attempts.chain(starts).chain(senders).collect::<Vec<_>>() {
            if self.record_state(txn) == RecordState::Forgotten
                && !self.is_undecided(txn)
                && !self.rules.attempt_outlives_horizon()
            {
                self.release_sagas(
                    txn,
                    &Release::Error("the attempt's id has expired".into()),
                    None,
                );
            }
        }
    }
}
