//! Applies the records about sagas, and ties sagas to the outcomes of their transactions. docs/internals/sagas.md has
//! the rules.

use std::sync::Arc;

use super::{Decisions, Effect, Ended, RecordState};
use crate::coordinator::record_decides;
use crate::sagas::{
    Binding, NO_VALUE, Refusal, Release, Saga, SagaName, SagaRecord, Sagas, StepKind, Task,
};
use crate::{AbortReason, AuditEntry, Decision, Digest, Horizon, TxnId};

/// The digest of a transaction without parts. It is no hash, so no content has it.
const NO_PARTS: Digest = Digest([0xff; 32]);
/// How many sagas one Tick record moves, and how many it forgets.
const TICK_MAX: usize = 256;

/// The transaction that a record has ended, if any.
type Applied = Result<Option<TxnId>, Refusal>;

impl Decisions {
    /// What the log says about sagas.
    pub fn sagas(&self) -> &Sagas {
        &self.sagas
    }

    /// Sets what the log says about sagas. For snapshots.
    #[must_use]
    pub fn with_sagas(self, sagas: Sagas) -> Self {
        Self { sagas, ..self }
    }

    pub(super) fn apply_saga(&mut self, now: u64, record: SagaRecord) -> Effect {
        self.sagas.now = now;
        Effect::Saga(self.apply_about_saga(now, record))
    }

    fn apply_about_saga(&mut self, now: u64, record: SagaRecord) -> Applied {
        let rules = self.rules;
        match record {
            SagaRecord::Start { name, input, txn } => self.apply_start(&name, input, txn),
            SagaRecord::Claim { txn, .. } if !self.is_absent(txn) || self.sagas.is_bound(txn) => {
                Err(Refusal::TransactionOver)
            }
            SagaRecord::Claim {
                name,
                txn,
                offer,
                timeout,
                by,
            } => {
                let declared = self
                    .sagas
                    .declared()
                    .get(name.kind())
                    .cloned()
                    .unwrap_or_default();
                self.apply_to(&name, |saga| {
                    if saga.learn(rules, &declared, &offer, by.is_some()) {
                        saga.settle(rules, &declared, now);
                        saga.claim(rules, txn, &offer, (timeout, by), now);
                    }
                    Ok(())
                })
            }
            SagaRecord::Result { txn, digest, value } => self.apply_result(txn, digest, value),
            SagaRecord::Release(txn, how, traceback) => self.apply_release(txn, &how, traceback),
            SagaRecord::Tick => {
                self.apply_tick(now);
                Ok(None)
            }
            SagaRecord::Signal { name, wait, value } => {
                self.apply_to(&name, |saga| saga.on_signal(rules, wait, value))
            }
            SagaRecord::Cancel(name) => self.apply_to(&name, |saga| saga.cancel(rules)),
            SagaRecord::Retry(name) | SagaRecord::Skip(name, _) if self.waits_for_close(&name) => {
                Err(Refusal::RestoreOpen)
            }
            SagaRecord::Retry(name) => self.apply_to(&name, |saga| {
                saga.retry(rules, now);
                Ok(())
            }),
            SagaRecord::Skip(name, skip) => {
                self.apply_to(&name, |saga| saga.skip(rules, skip, now))
            }
            SagaRecord::Terminate(name, because) => self.apply_terminate(&name, &because),
            SagaRecord::Declare { kind, plan, keep } => {
                self.sagas.declare(kind, plan, Some(keep));
                Ok(None)
            }
            SagaRecord::Withdraw(kind, plan) => {
                self.sagas.declare(kind, plan, None);
                Ok(None)
            }
            SagaRecord::Audited { by, action, record } => {
                let ended = self.apply_about_saga(now, *record)?;
                let entry = AuditEntry::new(now, &by, &action);
                super::keep_last(&mut self.audit, Self::AUDIT_MAX, entry);
                Ok(ended)
            }
        }
    }

    fn apply_terminate(&mut self, name: &SagaName, because: &str) -> Applied {
        let (saga, now) = (self.sagas.get(name), self.sagas.now);
        if saga.is_some_and(|saga| saga.terminated) {
            return Ok(None);
        }
        let out = saga.and_then(|saga| Some(saga.attempt.as_ref()?.binding.txn));
        if out.is_some_and(|txn| !self.is_absent(txn)) {
            return Err(Refusal::Undecided);
        }
        self.apply_to(name, |saga| saga.terminate(because, now))?;
        if let Some(txn) = out.filter(|_| !self.rules.terminate_unfenced()) {
            self.apply_abort(txn, None, AbortReason::Decided);
        }
        Ok(out)
    }

    /// What the saga of the attempt `txn` will need from a worker if that commits now.
    #[doc(hidden)]
    pub fn need_after(&self, txn: TxnId, now: u64) -> Option<(SagaName, Task)> {
        let name = self.sagas.attempts().get(&txn)?;
        let mut saga = self.sagas.get(name)?.clone();
        saga.attempt = None;
        saga.finish(Some(txn), NO_VALUE.into(), now);
        saga.settle(self.rules, self.sagas.declared_for(name.kind()), now);
        Some((name.clone(), saga.need()??))
    }

    fn is_absent(&self, txn: TxnId) -> bool {
        self.record_state(txn) == RecordState::Absent
    }

    pub(super) fn is_known_to_commit(&self, txn: TxnId) -> bool {
        match self.record_state(txn) {
            RecordState::Open(open) => record_decides(open.terms.mode, &open.voters),
            RecordState::Ended(ended) => ended.outcome == Decision::Commit,
            RecordState::Absent | RecordState::Forgotten => false,
        }
    }

    fn waits_for_close(&self, name: &SagaName) -> bool {
        let is_open = self.past.bound != Horizon::default() && !self.rules.resume_before_close();
        is_open && self.sagas.get(name).is_some_and(|saga| saga.restored)
    }

    /// Changes a saga that has started.
    fn apply_to(
        &mut self,
        name: &SagaName,
        change: impl FnOnce(&mut Saga) -> Result<(), Refusal>,
    ) -> Applied {
        match self.sagas.get(name).map(|saga| saga.starting) {
            Some(Some(start)) if self.is_absent(start.txn) => Err(Refusal::Unknown),
            Some(Some(_)) => Err(Refusal::Undecided),
            None if self.sagas.tombstone(name).is_some() => Err(Refusal::Ended),
            _ if self.sagas.get(name).is_some_and(|saga| saga.terminated) => Err(Refusal::Ended),
            _ => self
                .change_saga(name, change)
                .ok_or(Refusal::Unknown)?
                .map(|()| None),
        }
    }

    pub(super) fn change_saga<T>(
        &mut self,
        name: &SagaName,
        change: impl FnOnce(&mut Saga) -> T,
    ) -> Option<T> {
        let mut saga = self.sagas.get(name)?.clone();
        let declared = self.sagas.declared_for(name.kind());
        saga.find_pivots(self.rules, declared);
        let result = change(&mut saga);
        saga.settle(self.rules, declared, self.sagas.now);
        self.sagas.put(name, Some(saga));
        Some(result)
    }

    fn apply_start(&mut self, name: &SagaName, input: Arc<str>, txn: Option<TxnId>) -> Applied {
        let known = self.sagas.get(name);
        let rival = known
            .and_then(|saga| Some(saga.starting?.txn))
            .filter(|first| Some(*first) != txn);
        let is_same = match known {
            Some(saga) => Some(saga.input == input || self.rules.start_any_input()),
            None => self
                .sagas
                .tombstone(name)
                .map(|ended| ended.has_input(&input)),
        };
        let restarts = self.rules.start_again() && known.is_some_and(|saga| saga.ended.is_none());
        if let (Some(is_same), None, false) = (is_same, rival, restarts) {
            return is_same.then_some(None).ok_or(Refusal::OtherInput);
        }
        if txn.is_some_and(|txn| !self.is_absent(txn)) {
            return Err(Refusal::TransactionOver);
        }
        if let Some(rival) = rival {
            if !self.is_absent(rival) {
                return Err(Refusal::Undecided);
            }
            // It may be an earlier try of the same work, whose abort was lost.
            if !self.rules.start_unfenced() {
                self.apply_abort(rival, None, AbortReason::Decided);
            }
        }
        let (started, starting) = (
            self.sagas.now,
            txn.map(|txn| Binding {
                txn,
                committed: false,
            }),
        );
        self.sagas.put(
            name,
            Some(Saga {
                input,
                started,
                starting,
                due: started,
                ..Saga::default()
            }),
        );
        Ok(rival)
    }

    /// Why a Result record would be refused, or would make the saga stuck. `txn` has no record.
    pub fn check_result(&self, txn: TxnId, has_parts: bool, value: &str) -> Result<(), Refusal> {
        let Some(saga) = self.sagas.attempted(txn) else {
            return self
                .sagas
                .is_bound(txn)
                .then_some(())
                .ok_or(Refusal::NotBound);
        };
        match saga
            .attempt
            .as_ref()
            .and_then(|attempt| attempt.result.as_ref())
        {
            Some(_) if has_parts => Ok(()),
            Some(_) => Err(Refusal::TransactionOver),
            None if has_parts && saga.current().is_some_and(|step| step.kind.acts_alone()) => {
                Err(Refusal::CallWithParts)
            }
            None if !saga.back && !saga.has_room_for(value) => Err(Refusal::TooLarge),
            None => Ok(()),
        }
    }

    /// Whether `txn` has committed without parts.
    pub fn is_committed_without_parts(&self, txn: TxnId) -> bool {
        self.record_state(txn) == RecordState::Ended(&Ended::committed(NO_PARTS))
    }

    fn apply_result(&mut self, txn: TxnId, digest: Option<Digest>, value: Arc<str>) -> Applied {
        if !self.is_absent(txn) {
            return Err(Refusal::TransactionOver);
        }
        if let Err(refusal) = self.check_result(txn, digest.is_some(), &value) {
            let attempt = self
                .sagas
                .attempted(txn)
                .and_then(|saga| saga.attempt.as_ref());
            let how = match refusal {
                Refusal::TooLarge if attempt.is_some_and(|one| one.by.is_some()) => Release::Fatal,
                Refusal::TooLarge | Refusal::CallWithParts => Release::Stuck,
                _ => return Err(refusal),
            };
            return self.apply_release(txn, &how(refusal.to_string().into()), None);
        }
        if let Some(name) = self.sagas.attempts().get(&txn).cloned() {
            self.change_saga(&name, |saga| {
                let value = if saga.back { NO_VALUE.into() } else { value };
                if let Some(attempt) = &mut saga.attempt {
                    attempt
                        .result
                        .get_or_insert((digest.unwrap_or(NO_PARTS), value));
                }
            });
        }
        if digest.is_some() {
            return Ok(None);
        }
        let digest = Some(NO_PARTS).filter(|_| !self.rules.result_covers_all());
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

    fn apply_release(&mut self, txn: TxnId, how: &Release, traceback: Option<Arc<str>>) -> Applied {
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
        if !self.is_absent(txn) && !self.rules.release_open() {
            return Err(Refusal::TransactionOver);
        }
        self.release_sagas(txn, how, traceback);
        if !self.rules.release_unfenced() {
            self.apply_abort(txn, None, AbortReason::Decided);
        }
        Ok(Some(txn))
    }

    fn apply_tick(&mut self, now: u64) {
        let due: Vec<_> = self.sagas.due(now).take(TICK_MAX).cloned().collect();
        for name in due {
            self.change_saga(&name, |_| ());
        }
        for _ in 0..TICK_MAX {
            if !self.sagas.has_expired(now) {
                break;
            }
            self.sagas.forget_oldest();
        }
    }

    /// Aborts `txn` if it is an attempt without a result for this content. Call this before a record can commit it.
    pub(super) fn require_result(&mut self, txn: TxnId, digest: Digest) {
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
        let (rules, now) = (self.rules, self.sagas.now);
        let has_room = self.sagas.has_room_for_failures();
        for name in self.bound_sagas(txn) {
            if self
                .sagas
                .get(&name)
                .is_some_and(|saga| saga.starting.is_some())
            {
                self.sagas.put(&name, None);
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
        self.move_sagas(txn);
    }

    /// Moves the sagas of a committed transaction, if every outside resource has confirmed it.
    pub(super) fn move_sagas(&mut self, txn: TxnId) {
        if self.outside.kept.contains_key(&txn) && !self.rules.move_unconfirmed() {
            return;
        }
        let (rules, now) = (self.rules, self.sagas.now);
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
                match saga.attempt.take().map(|attempt| attempt.result) {
                    None => (saga.starting, saga.due) = (None, now),
                    Some(Some((_, value))) => saga.finish(Some(txn), value, now),
                    Some(None) => {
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
        for txn in attempts.chain(starts).collect::<Vec<_>>() {
            if self.record_state(txn) == RecordState::Forgotten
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
