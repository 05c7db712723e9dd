//! Applies the records about sagas. docs/internals/sagas.md has the rules.

use std::sync::Arc;

use super::{Decisions, Effect, RecordState};
use crate::coordinator::record_decides;
use crate::sagas::{
    DEPLOY_LEVEL, Declared, REFUSAL_LEVEL, Refusal, Saga, SagaName, SagaRecord, Sagas, Tags,
};
use crate::{AuditEntry, Decision, Horizon, Rules, TxnId};

/// How many sagas one Tick record moves, and how many it forgets.
const TICK_MAX: usize = 256;

/// The transaction that a record has ended, if any.
pub(super) type Applied = Result<Option<TxnId>, Refusal>;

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

    /// For what does not change the meaning of the state: where the waiting sagas are.
    #[doc(hidden)]
    pub fn sagas_mut(&mut self) -> &mut Sagas {
        &mut self.sagas
    }

    /// The rules at the cluster's feature level.
    #[doc(hidden)]
    pub fn saga_rules(&self) -> Rules {
        let mut rules = self.rules;
        rules.deploys = self.feature_level() >= DEPLOY_LEVEL;
        rules.doubts_refusals = self.feature_level() >= REFUSAL_LEVEL;
        rules
    }

    pub(super) fn declared_of(&self, name: &SagaName) -> Arc<Declared> {
        self.sagas
            .declared()
            .get(name.kind())
            .cloned()
            .unwrap_or_default()
    }

    pub(super) fn apply_saga(&mut self, now: u64, record: SagaRecord) -> Effect {
        self.sagas.now = now;
        Effect::Saga(self.apply_about_saga(now, record))
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of record")]
    fn apply_about_saga(&mut self, now: u64, record: SagaRecord) -> Applied {
        let rules = self.saga_rules();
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
            } => self.apply_saga_claim(&name, txn, &offer, (timeout, by)),
            SagaRecord::Result {
                txn,
                digest,
                value,
                then,
            } => self.apply_result(txn, digest, value, then),
            SagaRecord::Release(txn, how, traceback) => self.apply_release(txn, &how, traceback),
            SagaRecord::Tick => {
                self.apply_tick(now);
                Ok(None)
            }
            SagaRecord::Signal { name, wait, value } => {
                self.apply_to(&name, |saga| saga.on_signal(rules, wait, value))
            }
            SagaRecord::Send {
                name,
                signal,
                start,
            } => self.apply_send(&name, signal, start),
            SagaRecord::Heartbeat(txn, progress) => self.apply_heartbeat(txn, progress),
            SagaRecord::Schedule(name, schedule) => self.apply_schedule(name, schedule),
            SagaRecord::Fire {
                name,
                seen,
                saga,
                next,
            } => self.apply_fire(name, &seen, saga, next),
            SagaRecord::Cancel(name) => self.apply_to(&name, |saga| saga.cancel(rules)),
            SagaRecord::Move(name) => {
                let declared = self.declared_of(&name);
                self.apply_to(&name, |saga| saga.move_on(rules, &declared))
            }
            SagaRecord::Erase(name) => self.apply_erase(name),
            SagaRecord::Pause(name, paused) => self.apply_pause(name, paused),
            SagaRecord::Passed(txn, results) => self.apply_passed(txn, &results),
            SagaRecord::Tagged(tags, record) => self.apply_tagged(now, tags, *record),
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

    fn apply_tagged(
        &mut self,
        now: u64,
        Tags { once, trace }: Tags,
        record: SagaRecord,
    ) -> Applied {
        let (SagaRecord::Start { name, .. }
        | SagaRecord::Send { name, .. }
        | SagaRecord::Cancel(name)
        | SagaRecord::Terminate(name, _)) = &record
        else {
            return self.apply_about_saga(now, record);
        };
        let name = name.clone();
        self.sagas.fetch(&name);
        // The id goes to successors like that of a signal. Its complement stands for a request that came too late.
        match once.filter(|_| !self.rules.cancel_twice()) {
            Some(id) if self.is_repeat(&name, id) => return Ok(None),
            Some(id) if self.is_repeat(&name, !id) => return Err(Refusal::NoWayBack),
            _ => {}
        }
        let applied = self.apply_about_saga(now, record);
        let id = match applied {
            Ok(_) => once,
            Err(Refusal::Unknown | Refusal::Undecided) => None,
            Err(_) => once.map(|id| !id),
        };
        if let Some(mut saga) = self.sagas.get(&name).cloned() {
            id.into_iter()
                .for_each(|id| saga.mailbox.remember_signal(id));
            if applied.is_ok() && saga.plan.is_none() && saga.trace.is_none() {
                saga.trace = trace;
            }
            self.sagas.put(&name, Some(saga));
        }
        applied
    }

    fn apply_terminate(&mut self, name: &SagaName, because: &str) -> Applied {
        let (saga, now) = (self.sagas.get(name), self.sagas.now);
        if saga.is_some_and(|saga| saga.terminated) {
            return Ok(None);
        }
        let out = saga.and_then(|saga| Some(saga.attempt.as_ref()?.binding.txn));
        if out.is_some_and(|txn| !self.is_undecided(txn)) {
            return Err(Refusal::Undecided);
        }
        self.apply_to(name, |saga| saga.terminate(because, now))?;
        if let Some(txn) = out.filter(|_| !self.rules.terminate_unfenced()) {
            self.abort_attempt(txn);
        }
        Ok(out)
    }

    pub(super) fn is_absent(&self, txn: TxnId) -> bool {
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
    pub(super) fn apply_to(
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

    fn apply_tick(&mut self, now: u64) {
        self.sagas.fetch_due(now, TICK_MAX);
        let due: Vec<_> = self.sagas.due(now).take(TICK_MAX).cloned().collect();
        let mut work = 0;
        for name in due {
            // A parent may tell all its children.
            work += 1 + self
                .sagas
                .get(&name)
                .map_or(0, |saga| saga.family.children.len());
            self.change_saga(&name, |_| ());
            self.carry_over(&name);
            if work >= TICK_MAX {
                break;
            }
        }
        for _ in 0..TICK_MAX {
            if self.sagas.has_expired(now) {
                self.sagas.forget_oldest();
            } else if self.saga_rules().deploys && self.sagas.has_expired_whole(now) {
                self.sagas.bury_oldest();
            } else {
                break;
            }
        }
    }
}
