//! How one saga moves. [`Saga::settle`] follows every other method here.

use std::sync::Arc;

use super::{
    Attempt, Binding, CALL_RETRIED_FOR, Move, MoveKind, NO_VALUE, Offer, Refusal, Release,
    STEPS_MAX, Saga, Skip, StepKind,
};
use crate::{Rules, TxnId};

/// The pause after a first failure. It doubles up to five minutes.
const BACKOFF_MIN: u64 = 100;
const BACKOFF_MAX: u64 = 300_000;
/// How often the time for an attempt doubles. With a fixed time, an overloaded system takes every attempt back.
const TIMEOUT_DOUBLINGS: u32 = 3;

impl Saga {
    /// Does all that needs no worker.
    pub(crate) fn settle(&mut self, rules: Rules, now: u64) {
        if self.retry_at.is_some_and(|at| at <= now) {
            (self.retry_at, self.due) = (None, now);
        }
        while self.ended.is_none() && self.binding().is_none() && self.advance(rules, now) {}
    }

    /// Makes one change, and returns whether another may follow.
    fn advance(&mut self, rules: Rules, now: u64) -> bool {
        while self.back && self.current().is_some_and(|step| !step.undo) {
            self.at -= 1;
        }
        if self.stuck.is_some() {
            return false;
        }
        if self.is_past_pivot() && !rules.undo_after_pivot() {
            self.cause = None;
        } else if self.time_limit().is_some_and(|limit| limit <= now) {
            self.cause = Some("the time limit has passed".into());
        }
        let turns = self.cause.is_some() && !self.back;
        if turns && (self.called.is_none() || rules.undo_during_call()) {
            self.back = true;
            self.enter(now);
            return true;
        }
        let Some(step) = self.current().cloned() else {
            self.ended = (self.back || self.plan.is_some()).then_some(now);
            return false;
        };
        if self
            .called
            .is_some_and(|at| now.saturating_sub(at) >= CALL_RETRIED_FOR)
            && !rules.call_for_ever()
        {
            self.stuck =
                Some("the call has had no answer for 12 hours, and its key may expire".into());
        }
        if step.kind != StepKind::Wait {
            return false;
        }
        let has_run_out = self.wait_until().is_some_and(|until| until <= now);
        match self
            .signal(&step.name)
            .cloned()
            .or(step.otherwise.filter(|_| has_run_out))
        {
            Some(value) => self.finish(None, value, now),
            None if has_run_out => self.refuse(
                rules,
                None,
                &format!("no signal {} came in time", step.name),
                now,
            ),
            None => return false,
        }
        true
    }

    /// Another step is the current one.
    fn enter(&mut self, now: u64) {
        (self.failures, self.error, self.retry_at, self.called) = (0, None, None, None);
        self.due = now;
    }

    fn note(&mut self, kind: MoveKind, txn: Option<TxnId>, result: Option<Arc<str>>, now: u64) {
        self.moves.reserve_exact(1);
        self.moves.push(Move {
            step: self.at,
            kind,
            at: now,
            txn,
            failures: self.failures,
            result,
            skipped: false,
        });
        self.enter(now);
    }

    /// The current step or compensation is done.
    pub(crate) fn finish(&mut self, txn: Option<TxnId>, result: Arc<str>, now: u64) {
        if self.back {
            self.at -= 1;
            self.note(MoveKind::Undone, txn, None, now);
        } else {
            self.note(
                MoveKind::Done,
                txn,
                Some(result).filter(|value| **value != *NO_VALUE),
                now,
            );
            self.at += 1;
        }
    }

    fn refuse(&mut self, rules: Rules, txn: Option<TxnId>, why: &str, now: u64) {
        if !self.back && !self.is_past_pivot() {
            self.cause.get_or_insert_with(|| why.into());
            self.note(MoveKind::Refused, txn, None, now);
            self.back = true;
        } else if rules.never_stuck() {
            self.finish(txn, NO_VALUE.into(), now);
        } else {
            let what = if self.back {
                "the compensation was refused"
            } else {
                "refused after the pivot"
            };
            self.stuck
                .get_or_insert_with(|| format!("{what}: {why}").into());
        }
    }

    /// The attempt `txn` will never commit.
    pub(crate) fn release(&mut self, rules: Rules, txn: TxnId, how: &Release, now: u64) {
        self.attempt = None;
        match how {
            Release::Refused(why) => self.refuse(rules, Some(txn), why, now),
            Release::Error(why) if rules.error_undoes() => self.refuse(rules, Some(txn), why, now),
            Release::Error(why) | Release::Stuck(why) => {
                if matches!(how, Release::Stuck(_)) && !rules.never_stuck() {
                    self.stuck.get_or_insert_with(|| why.clone());
                }
                self.retry_at = Some(now + BACKOFF_MAX.min(BACKOFF_MIN << self.failures.min(12)));
                self.failures = self.failures.saturating_add(1);
                self.error = Some((txn, why.clone()));
            }
        }
    }

    /// Takes the plan, if the saga has none. Binds `txn`, if the worker has the code that is due.
    pub(crate) fn claim(
        &mut self,
        rules: Rules,
        txn: TxnId,
        offer: &Offer,
        timeout: u64,
        now: u64,
    ) {
        if let Offer::Plan(plan) = offer {
            let replaces = rules.plan_replaced() && self.need().is_some();
            if self.need() != Some(None) && !replaces {
                return;
            }
            self.signals.retain(|(wait, _)| plan.wait(wait).is_some());
            self.plan = Some(plan.clone());
        }
        self.settle(rules, now);
        let Some(Some(task)) = self.need() else {
            return;
        };
        if matches!(offer, Offer::Task(offered) if *offered != task) && !rules.claim_any_step() {
            return;
        }
        if task.kind == StepKind::Call {
            self.called.get_or_insert(now);
        }
        let doublings = if rules.fixed_timeout() {
            0
        } else {
            self.failures.min(TIMEOUT_DOUBLINGS)
        };
        self.attempt = Some(Box::new(Attempt {
            binding: Binding {
                txn,
                committed: false,
            },
            until: now.saturating_add(timeout << doublings),
            result: None,
        }));
    }

    pub(crate) fn on_signal(
        &mut self,
        rules: Rules,
        wait: Arc<str>,
        value: Arc<str>,
    ) -> Result<(), Refusal> {
        if let Some((_, first)) = self.signals.iter_mut().find(|(name, _)| *name == wait) {
            if rules.last_signal_wins() {
                *first = value;
            }
            return Ok(());
        }
        let position = match &self.plan {
            Some(plan) => Some(plan.wait(&wait).ok_or(Refusal::NoSuchWait)?),
            None => None,
        };
        if self.back || position.is_some_and(|position| position < self.at) {
            return Err(Refusal::WaitOver);
        }
        if self.signals.len() >= STEPS_MAX {
            return Err(Refusal::NoSuchWait);
        }
        if !self.has_room_for(&value) {
            return Err(Refusal::TooLarge);
        }
        if position == Some(self.at) || !rules.early_signal_lost() {
            self.signals.push((wait, value));
        }
        Ok(())
    }

    pub(crate) fn cancel(&mut self, rules: Rules) -> Result<(), Refusal> {
        if self.ended.is_some() && !self.back {
            return Err(Refusal::Ended);
        }
        if self.is_past_pivot() && !rules.undo_after_pivot() {
            return Err(Refusal::NoWayBack);
        }
        self.cause.get_or_insert_with(|| "cancelled".into());
        Ok(())
    }

    pub(crate) fn retry(&mut self, now: u64) {
        // The lost cluster may have handed the call out.
        let may_be_called = std::mem::take(&mut self.restored) && self.is_at(StepKind::Call);
        if self.stuck.take().is_some() && (may_be_called || self.called.is_some()) {
            self.called = Some(now);
        }
        (self.retry_at, self.due) = (None, now);
    }

    pub(crate) fn skip(&mut self, rules: Rules, skip: Skip, now: u64) -> Result<(), Refusal> {
        let is_current = |step: &super::Step| {
            step.name == skip.step && self.back == skip.undo || rules.skip_any_step()
        };
        if !self.current().is_some_and(is_current) {
            return self
                .has_skipped(&skip)
                .then_some(())
                .ok_or(Refusal::OtherStep);
        }
        match skip.result {
            _ if self.attempt.is_some() => return Err(Refusal::Undecided),
            Some(result) if !self.has_room_for(&result) => return Err(Refusal::TooLarge),
            Some(result) => self.finish(None, result, now),
            None if self.back || self.is_past_pivot() => return Err(Refusal::NoWayBack),
            None => self.refuse(rules, None, &skip.because, now),
        }
        if let Some(last) = self.moves.last_mut() {
            last.skipped = true;
        }
        if !self.restored {
            self.stuck = None;
        }
        Ok(())
    }

    fn has_skipped(&self, skip: &Skip) -> bool {
        let kind = match (&skip.result, skip.undo) {
            (None, _) => MoveKind::Refused,
            (Some(_), true) => MoveKind::Undone,
            (Some(_), false) => MoveKind::Done,
        };
        let skipped = self
            .moves
            .iter()
            .filter(|one| one.skipped && one.kind == kind);
        skipped
            .filter_map(|one| self.steps().get(one.step))
            .any(|step| step.name == skip.step)
    }
}
