//! A worker runs ahead of the log through consecutive local steps. These are the rules S41 to S44.
//!
//! Each step of such a *run* commits with its own marker, so the log needs only one report for all of them. Until that
//! comes, each step that the run can reach counts as handed out.

use std::sync::Arc;

use super::trails::bit;
use super::{
    Claimant, CurrentStep, Deployed, NO_VALUE, Refusal, Saga, SagaName, Step, StepKind, Then,
};
use crate::Rules;

/// A worker begins no further step when its run is so old, and reports. Safety does not depend on that.
pub const AHEAD_MILLIS: u64 = 50;

/// What a worker needs for a later step of its run.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ahead {
    /// Its name.
    pub step: Arc<str>,
    /// The key of its marker.
    pub key: u128,
    /// Whether its refusal would undo the saga.
    pub refusal_undoes: bool,
}

impl CurrentStep {
    /// Takes over from the step before, which is done and has chosen nothing, what a run may have done here.
    pub(super) fn inherit(&mut self, before: &Self) {
        if before.reach > 1 {
            (self.reach, self.called, self.quiet) = (before.reach - 1, before.called, before.quiet);
        }
    }
}

impl Saga {
    /// The steps after the current one that a run may have done, or may still do.
    #[doc(hidden)]
    pub fn reached(&self) -> &[Step] {
        let at = self.path.position().unwrap_or_default();
        let reached = self.steps().get(at + 1..at + self.step.reach as usize);
        reached.unwrap_or_default()
    }

    /// Whether the attempt that is out is a run, and its worker has not reported.
    #[doc(hidden)]
    pub fn runs_ahead(&self) -> bool {
        self.attempt.as_ref().is_some_and(|one| one.runs_ahead)
    }

    /// The later steps of that run.
    #[doc(hidden)]
    pub fn ahead(&self, name: &SagaName) -> Vec<Ahead> {
        if !self.runs_ahead() {
            return Vec::new();
        }
        let mut saga = self.clone();
        let next = |step: &Step| {
            let end = (NO_VALUE.into(), &Then::default());
            saga.finish(Rules::default(), None, end, 0);
            Ahead {
                step: step.name.clone(),
                key: saga.key(name),
                refusal_undoes: !saga.is_past_pivot(),
            }
        };
        self.reached().iter().map(next).collect()
    }

    /// Makes the attempt that `by` is about to get a run, if it can be one. After any trouble, steps go one by one, so
    /// that each failure counts for its own step.
    pub(super) fn grant_run(&mut self, by: &mut Claimant, now: u64) -> bool {
        let offered = std::mem::take(&mut by.ahead);
        let has_time = |limit| now.saturating_add(AHEAD_MILLIS) < limit;
        let is_calm = matches!(by.deployed, Some(Deployed::Same(_)))
            && self.cause.is_none()
            && self.time_limit().is_none_or(has_time)
            && (self.step.failures, self.step.reach) == (0, 0)
            && self.step.given_up.is_none()
            && !self.step.has_foreign_marker;
        let Some(at) = self.path.position().filter(|_| is_calm && !self.path.back) else {
            return false;
        };
        let fits = |(there, step): &(usize, &Step)| {
            let is_repeat = *there > at && self.path.visits().any(|one| one.step == *there);
            step.kind == StepKind::Local && offered & bit(*there) != 0 && !is_repeat
        };
        let steps = self.steps().iter().enumerate().skip(at);
        let reach = steps.take_while(fits).count() as u32;
        if reach > 1 {
            self.step.reach = reach;
        }
        reach > 1
    }

    /// The worker has done the first steps of its run with these results. It stays at the next one, which its attempt is
    /// for from now on.
    pub(crate) fn pass(
        &mut self,
        rules: Rules,
        results: &[Arc<str>],
        now: u64,
    ) -> Result<(), Refusal> {
        let attempt = self.attempt.as_ref().ok_or(Refusal::NotBound)?;
        let (txn, began, worker) = (attempt.binding.txn, attempt.began, self.worker().cloned());
        if !attempt.runs_ahead {
            let is_repeat = attempt.passed as usize == results.len();
            return is_repeat.then_some(()).ok_or(Refusal::BeyondRun);
        }
        if results.len() > self.reached().len() {
            return Err(Refusal::BeyondRun);
        }
        for value in results {
            if !self.has_room_for_result(rules, value) {
                return Err(Refusal::TooLarge);
            }
            self.finish(rules, Some(txn), (value.clone(), &Then::default()), now);
            self.credit(txn, worker.clone());
            (self.step.called, self.step.began) = (Some(began), Some(began));
            self.step.quiet = None;
            if self.is_past_marked_pivot() {
                self.drop_cause(rules);
            }
        }
        if let Some(attempt) = self.attempt.as_mut().filter(|_| !rules.run_passed_twice()) {
            (attempt.runs_ahead, attempt.passed) = (false, results.len() as u32);
            self.step.reach = 0;
        }
        Ok(())
    }
}
