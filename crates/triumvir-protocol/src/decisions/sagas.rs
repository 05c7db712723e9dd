//! Applies the records about sagas, and ties sagas to the outcomes of their transactions. docs/internals/sagas.md has
//! the rules.

use std::sync::Arc;

use super::{Decisions, Effect, Ended, RecordState};
use crate::coordinator::record_decides;
use crate::sagas::{
    Binding, NO_VALUE, Refusal, Release, Saga, SagaName, SagaRecord, Sagas, StepKind,
};
use crate::{AbortReason, Decision, Digest, Horizon, ParticipantId, Record, TxnId};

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
        let rules = self.rules;
        Effect::Saga(match record {
            SagaRecord::Start { name, input, txn } => self.apply_start(&name, input, txn),
            SagaRecord::Claim { txn, .. } if !self.is_absent(txn) || self.sagas.is_bound(txn) => {
                Err(Refusal::TransactionOver)
            }
            SagaRecord::Claim {
                name,
                txn,
                offer,
                timeout,
            } => self.apply_to(&name, |saga| {
                saga.claim(rules, txn, &offer, timeout, now);
                Ok(())
            }),
            SagaRecord::Result { txn, digest, value } => self.apply_result(txn, digest, value),
            SagaRecord::Release(txn, how) => self.apply_release(txn, &how),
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
                saga.retry(now);
                Ok(())
            }),
            SagaRecord::Skip(name, skip) => {
                self.apply_to(&name, |saga| saga.skip(rules, skip, now))
            }
        })
    }

    fn is_absent(&self, txn: TxnId) -> bool {
        self.record_state(txn) == RecordState::Absent
    }

    fn is_known_to_commit(&self, txn: TxnId) -> bool {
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
            _ => self
                .change_saga(name, change)
                .ok_or(Refusal::Unknown)?
                .map(|()| None),
        }
    }

    fn change_saga<T>(
        &mut self,
        name: &SagaName,
        change: impl FnOnce(&mut Saga) -> T,
    ) -> Option<T> {
        let mut saga = self.sagas.get(name)?.clone();
        let result = change(&mut saga);
        saga.settle(self.rules, self.sagas.now);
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
            None if has_parts && saga.is_at(StepKind::Call) => Err(Refusal::CallWithParts),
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
            return match refusal {
                Refusal::TooLarge | Refusal::CallWithParts => {
                    self.apply_release(txn, &Release::Stuck(refusal.to_string().into()))
                }
                _ => Err(refusal),
            };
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

    fn apply_release(&mut self, txn: TxnId, how: &Release) -> Applied {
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
        self.release_sagas(txn, how);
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
            let _ = self.apply_release(txn, &Release::Error(why.into()));
        }
    }

    fn bound_sagas(&self, txn: TxnId) -> Vec<SagaName> {
        let started = self.sagas.starts().get(&txn).into_iter().flatten();
        started
            .chain(self.sagas.attempts().get(&txn))
            .cloned()
            .collect()
    }

    /// `txn` will never commit.
    fn release_sagas(&mut self, txn: TxnId, how: &Release) {
        let (rules, now) = (self.rules, self.sagas.now);
        for name in self.bound_sagas(txn) {
            if self
                .sagas
                .get(&name)
                .is_some_and(|saga| saga.starting.is_some())
            {
                self.sagas.put(&name, None);
                continue;
            }
            self.change_saga(&name, |saga| saga.release(rules, txn, how, now));
            self.sagas.count(name.kind(), |counts| match how {
                Release::Refused(_) => counts.refused += 1,
                Release::Error(_) | Release::Stuck(_) => counts.failed += 1,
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
            return self.release_sagas(txn, &Release::Error(why.into()));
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
                match saga.attempt.take().map(|attempt| attempt.result) {
                    None => (saga.starting, saga.due) = (None, now),
                    Some(Some((_, value))) => saga.finish(Some(txn), value, now),
                    Some(None) => {
                        saga.release(rules, txn, &Release::Error("no result".into()), now)
                    }
                }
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
                self.release_sagas(txn, &Release::Error("the attempt's id has expired".into()));
            }
        }
    }

    /// The branch of `txn` at `place` may not have ended as decided.
    pub(super) fn doubt_sagas(&mut self, txn: TxnId, place: &str, how: &str) {
        self.stop_sagas(
            txn,
            &format!("transaction {txn} has a heuristic outcome at {place}: {how}"),
        );
    }

    /// Makes the open sagas of `txn` stuck, even if they have gone on.
    fn stop_sagas(&mut self, txn: TxnId, why: &str) {
        if self.rules.never_stuck() {
            return;
        }
        for name in self.sagas_of(txn) {
            self.change_saga(&name, |saga| saga.stuck = Some(Record::cut(why).into()));
        }
    }

    /// The open sagas that `txn` starts, or of which it is or was an attempt.
    #[doc(hidden)]
    #[must_use]
    pub fn sagas_of(&self, txn: TxnId) -> Vec<SagaName> {
        let mut names = self.bound_sagas(txn);
        if names.is_empty() {
            let has_run = |saga: &Saga| {
                saga.error
                    .as_ref()
                    .is_some_and(|(failed, _)| *failed == txn)
                    || saga.moves.iter().any(|one| one.txn == Some(txn))
            };
            let found = self
                .sagas
                .all()
                .iter()
                .find(|(_, saga)| saga.ended.is_none() && has_run(saga));
            names.extend(found.map(|(name, _)| name.clone()));
        }
        names
    }

    /// The same for a participant.
    pub(super) fn doubt_sagas_at(&mut self, txn: TxnId, participant: ParticipantId, how: &str) {
        let name = self
            .registry
            .get(&participant)
            .map(|known| known.name.clone());
        self.doubt_sagas(txn, &name.unwrap_or_default(), how);
    }

    /// A commit ends without the confirmations of removed participants.
    pub(super) fn doubt_sagas_at_removed(&mut self, txn: TxnId, voters: &[ParticipantId]) {
        if self.sagas.is_bound(txn) {
            for removed in self.removed_among(voters) {
                self.doubt_sagas_at(
                    txn,
                    removed,
                    "it was removed, perhaps before it had committed",
                );
            }
        }
    }

    /// The lost cluster may have moved every open saga on.
    pub(super) fn lose_sagas(&mut self) {
        let open = self
            .sagas
            .all()
            .iter()
            .filter(|(_, saga)| saga.ended.is_none());
        let open: Vec<_> = open.map(|(name, _)| name.clone()).collect();
        let behind: Arc<str> = "the cluster was restored: later steps may have run".into();
        let runs = self.rules.restored_saga_runs();
        for name in open {
            // An operator cannot see a commit that an outside resource still owes.
            let bound = self.sagas.get(&name).and_then(Saga::binding);
            let stays = bound.is_some_and(|bound| self.is_known_to_commit(bound.txn))
                && !self.rules.restore_drops_commit();
            self.change_saga(&name, |saga| {
                let starting = saga.starting.take_if(|_| !stays);
                let mut why = match (starting, saga.attempt.take_if(|_| !stays)) {
                    (Some(Binding { txn, .. }), _) => {
                        format!("{behind}. Or it never started, if {txn} has not committed").into()
                    }
                    (_, Some(attempt)) => format!(
                        "{behind}. The last known attempt is {}",
                        attempt.binding.txn
                    )
                    .into(),
                    (None, None) => behind.clone(),
                };
                if let Some(before) = &saga.stuck {
                    why = Record::cut(&format!("{why}. Before that, {before}")).into();
                }
                if !runs {
                    (saga.stuck, saga.restored) = (Some(why), true);
                }
            });
        }
    }
}
