//! Steps that take long: a call sends heartbeats, and any step can ask for a later attempt.

use std::sync::Arc;

use super::{Declared, Policy, Progress, Refusal, Saga, StepKind};
use crate::Rules;

/// A worker drops heartbeats for so long after one that it has sent, or for a quarter of its timeout. These count, too.
const DROPPED_FOR: u64 = 1000;

impl Saga {
    /// The attempt that is out gets its whole time again.
    pub(crate) fn beat(
        &mut self,
        rules: Rules,
        progress: Option<Progress>,
        now: u64,
    ) -> Result<(), Refusal> {
        let is_call = self.is_at(StepKind::Call);
        let attempt = self
            .attempt
            .as_mut()
            .filter(|one| is_call && one.by.is_some());
        let attempt = attempt.ok_or(Refusal::NoCall)?;
        let first = attempt.until.saturating_sub(attempt.began);
        let time = *attempt
            .beat
            .get_or_insert(first + DROPPED_FOR.min(first / 4));
        attempt.until = attempt.until.max(now.saturating_add(time));
        self.step.called = Some(now);
        if let Some(Progress { value, number }) = progress
            && (number == 0 || number > attempt.progress_number || rules.progress_goes_back())
        {
            attempt.progress_number = attempt.progress_number.max(number);
            self.step.note_progress(rules, Some(value));
        }
        Ok(())
    }

    /// The attempt has asked for another one at `wake`.
    pub(super) fn postpone(
        &mut self,
        rules: Rules,
        policy: Policy,
        progress: Option<Arc<str>>,
        wake: u64,
    ) {
        self.step.note_progress(rules, progress);
        (self.step.failures, self.step.error, self.step.postponed) = (0, None, true);
        if self.is_at(StepKind::Call) {
            self.step.called = (!rules.later_is_nothing()).then_some(wake);
        }
        let since_first = wake.saturating_sub(self.step.began.unwrap_or(wake));
        let is_spent = policy.deadline.is_some_and(|most| since_first > most);
        if is_spent && !self.path.back && self.step.given_up.is_none() {
            let step = self.current().map_or("", |step| &step.name);
            self.step.given_up =
                Some(format!("{step} was given up: it was not ready by its deadline").into());
        } else {
            self.step.wake = Some(wake);
        }
    }

    /// Why the call that is out should stop, if it is to be given up for a cancel or the time limit.
    #[doc(hidden)]
    pub fn cancelled(&self, rules: Rules, declared: &Declared, now: u64) -> Option<&str> {
        let is_late = self.time_limit().is_some_and(|limit| limit <= now);
        let cause = self.cause.as_deref().or(is_late.then_some(Self::TOO_LATE));
        cause.filter(|_| self.may_give_up(rules, declared))
    }
}
