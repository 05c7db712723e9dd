//! How one saga moves. [`Saga::settle`] follows every other method here.

use std::sync::Arc;

use super::family::Waited;
use super::{
    AHEAD_MILLIS, Attempt, Binding, Claimant, CurrentStep, Declared, Move, MoveKind, NO_VALUE,
    Offer, Refusal, Saga, Skip, Step, StepKind, Stuck, Then, Trails,
};
use crate::{Rules, TxnId};

/// How often the time for an attempt doubles. With a fixed time, an overloaded system takes every attempt back.
const TIMEOUT_DOUBLINGS: u32 = 3;

impl Saga {
    pub(super) const TOO_LATE: &str = "the time limit has passed";

    /// Does all that needs no worker.
    pub(crate) fn settle(&mut self, rules: Rules, declared: &Declared, now: u64) {
        if self.step.retry_at.is_some_and(|at| at <= now) {
            (self.step.retry_at, self.step.due) = (None, now);
        }
        while self.ended.is_none() && self.binding().is_none() && self.advance(rules, declared, now)
        {
        }
    }

    /// Makes one change, and returns whether another may follow.
    fn advance(&mut self, rules: Rules, declared: &Declared, now: u64) -> bool {
        self.find_compensation(rules, declared);
        if let Some(stuck) = &self.stuck {
            let may_turn = match stuck {
                Stuck::Loop(_) => !self.is_past_pivot(),
                Stuck::GivenUp(_) | Stuck::LateChild(_) => self.may_give_up(rules, declared),
                Stuck::Damaged(_) => false,
            };
            if self.cause.is_none() || !may_turn {
                return false;
            }
            (self.stuck, self.step.retry_at) = (None, None);
        }
        if self.turn(rules, declared, now) {
            return true;
        }
        if self.awaits_children() {
            self.recall_children(rules);
            return !self.awaits_children();
        }
        let Some(step) = self.current().cloned() else {
            if (self.path.back || self.plan.is_some()) && self.may_end(rules) {
                self.sort_left_over(declared);
                self.end(now);
            }
            return false;
        };
        if let Some(why) = self.overrun(rules) {
            self.stuck = Some(Stuck::Loop(why.into()));
            return false;
        }
        if self.key_expires().is_some_and(|at| at <= now) && !rules.call_for_ever() {
            self.stuck = Some(Stuck::Damaged(
                "the call has had no answer for 12 hours, and its key may expire".into(),
            ));
        }
        if self.sleeps() && self.step.wake.is_some_and(|at| at <= now) {
            (self.step.wake, self.step.due) = (None, now);
        }
        step.kind == StepKind::Wait && self.end_wait(rules, step, now)
    }

    /// Turns back if there is a cause, and the current step allows it. Returns whether the saga has moved.
    fn turn(&mut self, rules: Rules, declared: &Declared, now: u64) -> bool {
        if self.is_past_pivot() && !rules.undo_after_pivot() && !self.undoes_last(rules, declared) {
            self.drop_cause(rules);
        } else if self.time_limit().is_some_and(|limit| limit <= now) {
            self.cause = Some(Self::TOO_LATE.into());
        }
        let turns = self.cause.is_some() && !self.path.back;
        let needs_no_answer = || {
            self.is_at(StepKind::Local)
                || (self.step.postponed || self.only_stops(rules, declared))
                    && self.may_give_up(rules, declared)
        };
        if turns && self.step.called.is_some() && self.step.given_up.is_none() && needs_no_answer()
        {
            (self.step.given_up, self.step.retry_at, self.step.wake) =
                (self.cause.clone(), None, None);
        }
        if self.give_up(rules, declared, now) {
            return true;
        }
        if turns && (self.step.called.is_none() || rules.undo_during_call()) {
            self.path.back = true;
            self.step = CurrentStep::new(now);
            return true;
        }
        false
    }

    /// Returns whether `wait`, the current step, is over.
    fn end_wait(&mut self, rules: Rules, wait: Step, now: u64) -> bool {
        if self.awaits_sender() && !rules.signal_overtakes() {
            return false;
        }
        let has_run_out = self.wait_until().is_some_and(|until| until <= now);
        let (signal, mark) = self.take_signal(&wait).unzip();
        let is_signalled = signal.is_some();
        let waited = match signal.or_else(|| wait.otherwise.clone().filter(|_| has_run_out)) {
            _ if wait.joins => self.family.join(rules, &wait, has_run_out),
            Some(value) => Waited::Result(value),
            None if has_run_out => Waited::Refused(format!("no signal {} came in time", wait.name)),
            None => Waited::NotYet,
        };
        match waited {
            Waited::NotYet => return false,
            Waited::Result(value) => {
                self.finish(rules, None, (value, &Then::default()), now);
                mark.flatten()
                    .into_iter()
                    .for_each(|mark| self.hear(rules, mark));
            }
            Waited::Refused(why) => self.refuse(rules, None, &why, now),
            Waited::Stuck(stuck) => {
                self.step.given_up = Some(stuck.why().clone());
                self.stuck = Some(stuck);
            }
        }
        if is_signalled {
            self.path.run = 0;
        }
        true
    }

    /// On the way back, passes the steps for which neither the plan nor any worker has a compensation.
    fn find_compensation(&mut self, rules: Rules, declared: &Declared) {
        if let Some(next) = self
            .path
            .next
            .take_if(|_| self.path.back && rules.undo_by_list())
        {
            self.path.at = next;
        }
        while let Some(step) = self.current().filter(|step| self.path.back && !step.undo) {
            match declared.compensated(rules, step) {
                Some(own) if !rules.late_undo_ignored() => self.redefine(Step {
                    kind: own.kind,
                    undo: true,
                    ..step.clone()
                }),
                _ if self.awaits_children() => return,
                _ => (self.path.at, self.step.progress) = (self.path.at - 1, None),
            }
        }
    }

    /// Takes over the pivots that were declared after it got its plan.
    pub(crate) fn find_pivots(&mut self, rules: Rules, declared: &Declared) {
        let is_open = !self.path.back && self.ended.is_none() && !rules.late_pivot_ignored();
        let Some(plan) = self.plan.as_mut().filter(|_| is_open) else {
            return;
        };
        for name in declared.pivots() {
            let is_new = |step: &Step| step.name == *name && !step.pivot;
            if let Some(at) = plan.steps.iter().position(is_new) {
                Arc::make_mut(plan).steps[at].pivot = true;
            }
        }
    }

    /// Replaces the current step.
    fn redefine(&mut self, step: Step) {
        if let (Some(at), Some(plan)) = (self.path.position(), &mut self.plan) {
            Arc::make_mut(plan).steps[at] = step;
        }
    }

    fn end(&mut self, now: u64) {
        (self.ended, self.step.retry_at) = (Some(now), None);
        self.trim_failed();
    }

    pub(super) fn note(
        &mut self,
        kind: MoveKind,
        txn: Option<TxnId>,
        result: Option<Arc<str>>,
        now: u64,
    ) {
        self.path.moves.reserve_exact(1);
        self.path.moves.push(Move {
            step: self.path.position().unwrap_or_default(),
            repeats: self.path.current_repeats(),
            kind,
            at: now,
            txn,
            failures: self.step.failures,
            result,
            skipped: false,
            worker: None,
            heard: self.heard(),
        });
        self.step = CurrentStep::new(now);
    }

    /// The current step or compensation is done.
    pub(crate) fn finish(
        &mut self,
        rules: Rules,
        txn: Option<TxnId>,
        (result, then): (Arc<str>, &Then),
        now: u64,
    ) {
        if self.path.back {
            self.note(MoveKind::Undone, txn, None, now);
            self.path.at -= 1;
        } else {
            let result = Some(result).filter(|value| **value != *NO_VALUE);
            let before = self.step.clone();
            self.count_run(now);
            self.note(MoveKind::Done, txn, result, now);
            self.go_on(rules, then, now);
            // No run goes on after a choice.
            if *then == Then::default() && !rules.run_forgotten() {
                self.step.inherit(&before);
            }
        }
    }

    pub(super) fn refuse(&mut self, rules: Rules, txn: Option<TxnId>, why: &str, now: u64) {
        if !self.path.back && !self.is_past_pivot() {
            self.cause.get_or_insert_with(|| why.into());
            self.note(MoveKind::Refused, txn, None, now);
            self.path.back = true;
        } else if rules.never_stuck() {
            self.finish(rules, txn, (NO_VALUE.into(), &Then::default()), now);
        } else {
            let what = if self.path.back {
                "the compensation was refused"
            } else {
                "refused after the pivot"
            };
            self.stuck
                .get_or_insert_with(|| Stuck::Damaged(format!("{what}: {why}").into()));
        }
    }

    /// Names `worker` in the move that its attempt `txn` has made, if there is one.
    pub(crate) fn credit(&mut self, txn: TxnId, worker: Option<Arc<str>>) {
        if let Some(last) = self
            .path
            .moves
            .last_mut()
            .filter(|last| last.txn == Some(txn))
        {
            last.worker = worker;
        }
    }

    /// Takes what the saga lacks of `offer`: its plan, or what its current step is. `keeps_signals` is false below feature
    /// level 8. Returns whether the claim may go on.
    pub(crate) fn learn(
        &mut self,
        rules: Rules,
        declared: &Declared,
        offer: &Offer,
        keeps_signals: bool,
    ) -> bool {
        match offer {
            Offer::Plan(plan) => {
                let replaces = rules.plan_replaced() && self.need().is_some();
                if self.need() != Some(None) && !replaces
                    || declared.objection(rules, plan).is_some()
                {
                    return false;
                }
                if !keeps_signals || rules.unheard_signal_lost() {
                    self.mailbox
                        .signals
                        .retain(|(wait, _)| plan.wait(wait).is_some());
                }
                (self.plan, self.pinned) = (Some(declared.complete(rules, plan)), rules.deploys);
                self.find_signals(rules, declared);
                self.sort_signals();
            }
            Offer::Step(step) => {
                let unknown = Step::new(&step.name, StepKind::Elsewhere).task(false);
                if self.need() == Some(Some(unknown)) {
                    self.redefine(step.clone());
                }
            }
            Offer::Task(_) => {}
        }
        true
    }

    /// Binds `txn`, if the worker has the code that is due.
    pub(crate) fn claim(
        &mut self,
        rules: Rules,
        kind: (&Declared, &Trails),
        txn: TxnId,
        offer: &Offer,
        (timeout, mut by): (u64, Option<Claimant>),
        now: u64,
    ) {
        let Some(Some(task)) = self.need() else {
            return;
        };
        let has_code = match offer {
            Offer::Plan(_) => true,
            Offer::Task(offered) => *offered == task,
            Offer::Step(step) => step.task(false) == task,
        };
        if (!has_code || task.kind == StepKind::Elsewhere) && !rules.claim_any_step() {
            return;
        }
        if by.as_mut().is_some_and(|by| !self.admit(rules, kind, by)) {
            return;
        }
        if task.kind.acts_alone() {
            self.step.called.get_or_insert(now);
        }
        if let Some(by) = &mut by {
            self.step.began.get_or_insert(now);
            // Code that blocks its worker's renewals gets its time in the end.
            let lapses = if rules.fixed_lease() {
                0
            } else {
                self.step.lapses
            };
            let growth = 2 * lapses.saturating_sub(1).min(8);
            by.lease = by.lease.map(|lease| lease << growth);
        }
        let doublings = if rules.fixed_timeout() {
            0
        } else {
            self.step.failures.min(TIMEOUT_DOUBLINGS)
        };
        self.step.postponed = false;
        let runs_ahead = by.as_mut().is_some_and(|by| self.grant_run(by, now));
        let time = (timeout << doublings).saturating_add(if runs_ahead { AHEAD_MILLIS } else { 0 });
        self.attempt = Some(Box::new(Attempt {
            then: Then::default(),
            beat: None,
            progress_number: 0,
            runs_ahead,
            passed: 0,
            binding: Binding {
                txn,
                committed: false,
            },
            until: now.saturating_add(time),
            result: None,
            began: by.as_ref().map_or(0, |_| now),
            by,
        }));
    }

    pub(crate) fn retry(&mut self, rules: Rules, now: u64) {
        // The lost cluster may have handed the call out.
        let may_be_called = std::mem::take(&mut self.restored)
            && self.step.wake.is_none_or(|at| at <= now)
            && self
                .current()
                .is_some_and(|step| step.kind.acts_alone() || step.kind == StepKind::Elsewhere);
        if self.stuck.take().is_some() {
            (self.step.began, self.step.given_up, self.path.run) = (None, None, 0);
            if self.is_at(StepKind::Local) {
                self.step.called = self.step.called.or(may_be_called.then_some(self.started));
            } else if may_be_called || self.step.called.is_some() {
                self.step.called = self.step.wake.max(Some(now));
            }
        }
        self.step.wake.take_if(|_| rules.retry_wakes());
        // Before its first attempt, a compensation waits for the call that was given up.
        let waits = self.path.back && self.step.failures == 0 && !rules.retry_before_quiet();
        (self.step.retry_at, self.step.due) =
            (self.step.quiet.filter(|at| waits && *at > now), now);
    }

    /// Drops the attempt that is out. The caller aborts it.
    pub(crate) fn terminate(&mut self, because: &str, now: u64) -> Result<(), Refusal> {
        if self.ended.is_some() {
            return Err(Refusal::Ended);
        }
        self.cause = Some(because.into());
        (self.attempt, self.stuck, self.restored) = (None, None, false);
        self.terminated = true;
        self.end(now);
        Ok(())
    }

    pub(crate) fn skip(&mut self, rules: Rules, skip: Skip, now: u64) -> Result<(), Refusal> {
        let is_visit = self.path.current_repeats() == skip.repeats || rules.skip_any_visit();
        let is_current = |step: &Step| {
            step.name == skip.step && self.path.back == skip.undo && is_visit
                || rules.skip_any_step()
        };
        if !self.current().is_some_and(is_current) {
            return self
                .has_skipped(&skip)
                .then_some(())
                .ok_or(Refusal::OtherStep);
        }
        self.check_goto(rules, skip.goto.as_ref())
            .map_err(|(refusal, _)| refusal)?;
        let then = Then {
            goto: skip.goto,
            ..Then::default()
        };
        let is_checked = !skip.force && !self.restored && !rules.skip_beside_attempt();
        let turns_away = then.goto.is_some() && !rules.skip_leaves_run()
            || skip.result.is_none() && !rules.skip_undoes_run();
        let leaves_run = turns_away && !self.reached().is_empty();
        match skip.result {
            _ if self.attempt.is_some() => return Err(Refusal::Undecided),
            _ if is_checked && (leaves_run || self.has_stray_attempt(now)) => {
                return Err(Refusal::StrayAttempt);
            }
            Some(result) if !self.has_room_for_result(rules, &result) => {
                return Err(Refusal::TooLarge);
            }
            Some(result) => self.finish(rules, None, (result, &then), now),
            None if self.path.back || self.is_past_pivot() => return Err(Refusal::NoWayBack),
            None if self.step.took_effect && !rules.effect_forgotten() => {
                return Err(Refusal::TookEffect);
            }
            // After a restore, the operator repeats what the lost cluster has done.
            None if self.may_have_called(rules) && !self.restored => {
                self.abandon(rules, None, skip.because, now)
            }
            None => self.refuse(rules, None, &skip.because, now),
        }
        if let Some(last) = self.path.moves.last_mut() {
            last.skipped = true;
        }
        if !self.restored {
            self.stuck = None;
        }
        Ok(())
    }

    fn has_skipped(&self, skip: &Skip) -> bool {
        let kinds: &[_] = match (&skip.result, skip.undo) {
            (None, _) => &[MoveKind::Refused, MoveKind::GivenUp],
            (Some(_), true) => &[MoveKind::Undone],
            (Some(_), false) => &[MoveKind::Done],
        };
        let skipped =
            self.path.moves.iter().filter(|one| {
                one.skipped && kinds.contains(&one.kind) && one.repeats == skip.repeats
            });
        skipped
            .filter_map(|one| self.steps().get(one.step))
            .any(|step| step.name == skip.step)
    }
}
