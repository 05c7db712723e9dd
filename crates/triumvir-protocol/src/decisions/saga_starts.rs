//! How sagas come to be, and get signals: by a request, with a transaction, or from a schedule.

use std::sync::Arc;

use super::Decisions;
use super::sagas::Applied;
use crate::sagas::{
    Binding, CurrentStep, Overlap, Refusal, Release, SCHEDULES_MAX, Saga, SagaName, Schedule,
    Signal,
};
use crate::{AbortReason, TxnId};

impl Decisions {
    pub(super) fn apply_start(
        &mut self,
        name: &SagaName,
        input: Arc<str>,
        txn: Option<TxnId>,
    ) -> Applied {
        self.sagas.fetch(name);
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
            if !self.is_absent(rival) || known.is_some_and(|saga| saga.replaces.is_some()) {
                return Err(Refusal::Undecided);
            }
            // It may be an earlier try of the same work, whose abort was lost.
            if !self.rules.start_unfenced() {
                self.apply_abort(rival, None, AbortReason::Decided);
            }
        }
        self.sagas.put(name, Some(self.new_saga(input, txn)));
        Ok(rival)
    }

    /// A saga that exists if `txn` commits, or at once.
    pub(super) fn new_saga(&self, input: Arc<str>, txn: Option<TxnId>) -> Saga {
        let committed = false;
        Saga {
            input,
            started: self.sagas.now,
            starting: txn.map(|txn| Binding { txn, committed }),
            step: CurrentStep::new(self.sagas.now),
            ..Saga::default()
        }
    }

    pub(super) fn apply_send(
        &mut self,
        name: &SagaName,
        signal: Signal,
        start: Option<Arc<str>>,
    ) -> Applied {
        let (rules, txn) = (self.saga_rules(), signal.txn.map(|bound| bound.txn));
        if txn.is_some_and(|txn| !self.is_absent(txn)) {
            return Err(Refusal::TransactionOver);
        }
        self.sagas.fetch(name);
        self.carry_over(name);
        let starter = self.sagas.get(name).and_then(|saga| saga.starting);
        let is_own = starter.is_some_and(|starter| Some(starter.txn) == txn);
        let is_new = !is_own && (starter.is_some() || !self.sagas.knows(name));
        let is_repeat = self.is_repeat(name, signal.id);
        let may_succeed = start.is_some() && self.queues(name, &signal.name);
        let queued = Signal {
            start: start.clone(),
            ..signal.clone()
        };
        let receive = |saga: &mut Saga| match saga.receive_once(rules, queued.clone(), is_repeat) {
            Err(Refusal::WaitOver) if may_succeed => Err(Refusal::Ending),
            other => other,
        };
        match start {
            _ if is_repeat && self.sagas.tombstone(name).is_some() => Ok(None),
            Some(input) if is_new => {
                // The saga is not started for a signal that it would refuse.
                let mut saga = self.new_saga(input.clone(), txn);
                saga.receive(rules, signal)?;
                let rival = self.apply_start(name, input, txn)?;
                self.sagas.put(name, Some(saga));
                Ok(rival)
            }
            Some(input) if self.starts_successor(name, &signal) => {
                self.start_successor(name, signal, input)
            }
            _ if is_own => {
                let received = self.change_saga(name, receive);
                received.ok_or(Refusal::Unknown)?.map(|()| None)
            }
            _ => self.apply_to(name, receive),
        }
    }

    /// Aborts `txn` if a saga no longer takes its signal. Call this before a record can commit it.
    pub(super) fn require_receivers(&mut self, txn: TxnId) -> Option<Applied> {
        let names = self.sagas.signalled().get(&txn);
        let names =
            names.filter(|_| self.is_undecided(txn) && !self.rules.signal_checked_once())?;
        let why = names.iter().find_map(|name| {
            let refusal = self
                .sagas
                .get(name)?
                .check_signals_of(self.saga_rules(), txn)
                .err()?;
            Some(format!("{name}: {refusal}"))
        })?;
        Some(self.apply_release(txn, &Release::Error(why.into()), None))
    }

    /// `txn` has a record that commits it, unless a fence aborts it.
    pub(super) fn queue_signals(&mut self, txn: TxnId) {
        for name in self
            .sagas
            .signalled()
            .get(&txn)
            .cloned()
            .unwrap_or_default()
        {
            self.change_saga(&name, |saga| saga.mailbox.queue_signals(txn));
        }
    }

    /// The signals of `txn` never arrive. Or they arrive, if it has ended with a commit.
    pub(super) fn end_signals(&mut self, txn: TxnId, may_arrive: bool) {
        let (rules, has_ended) = (self.saga_rules(), !self.open.contains_key(&txn));
        for name in self
            .sagas
            .signalled()
            .get(&txn)
            .cloned()
            .unwrap_or_default()
        {
            self.change_saga(&name, |saga| {
                let is_queued = saga
                    .mailbox
                    .senders()
                    .any(|one| one.txn == txn && one.committed);
                if !may_arrive || has_ended && is_queued {
                    saga.end_signals(rules, txn, may_arrive);
                }
            });
        }
    }

    pub(super) fn apply_schedule(&mut self, name: SagaName, mut new: Option<Schedule>) -> Applied {
        let all = self.sagas.schedules();
        match (all.get(&name), &mut new) {
            (None, Some(_)) if all.len() >= SCHEDULES_MAX => return Err(Refusal::TooManySchedules),
            (Some(old), Some(new)) => new.succeed(self.rules, old),
            _ => {}
        }
        self.sagas.schedule(name, new);
        Ok(None)
    }

    pub(super) fn apply_pause(&mut self, name: SagaName, paused: bool) -> Applied {
        let old = self
            .sagas
            .schedules()
            .get(&name)
            .ok_or(Refusal::UnknownSchedule)?;
        let next = old.next.filter(|_| !paused);
        self.sagas.schedule(
            name,
            Some(Schedule {
                paused,
                next,
                ..old.clone()
            }),
        );
        Ok(None)
    }

    pub(super) fn apply_fire(
        &mut self,
        name: SagaName,
        seen: &Schedule,
        saga: Option<SagaName>,
        next: u64,
    ) -> Applied {
        if self.sagas.schedules().get(&name) != Some(seen) && !self.rules.fire_unchecked() {
            return Ok(None);
        }
        let is_occupied = saga.is_some() && seen.is_occupied(self.rules, &name, &self.sagas);
        if seen.paused || is_occupied && seen.overlap == Some(Overlap::Wait) {
            return Ok(None);
        }
        let mut moved = Schedule {
            next: Some(next),
            ..seen.clone()
        };
        match saga.filter(|_| !is_occupied) {
            Some(saga) => {
                if !self.sagas.knows(&saga) {
                    let new = self.new_saga(seen.input.clone(), None);
                    self.sagas.put(&saga, Some(new));
                }
                moved.last = seen.is_exclusive().then_some(saga);
            }
            None if seen.next.is_some() && self.saga_rules().deploys => {
                moved.left_out = Some(self.sagas.now)
            }
            None => {}
        }
        self.sagas.schedule(name, Some(moved));
        Ok(None)
    }
}
