//! What a failed attempt means for its saga: when the step is retried, and when it is given up.

use std::sync::Arc;

use super::{Declared, MoveKind, Release, Saga, StepKind, Stuck, released};
use crate::{Record, Rules, TxnId};

/// The feature level since which a call that refuses after a failed attempt is compensated.
pub const REFUSAL_LEVEL: u32 = 18;

/// The pause after a first failure, and the longest one, unless a policy says otherwise.
const PAUSE: u64 = 100;
const PAUSE_MAX: u64 = 300_000;
/// A saga remembers its first failed attempt and the latest ones, so many in all.
const FAILED_MAX: usize = 10;
/// A database refuses the marker of an attempt that is older than this: a day.
const MARKER_AGE_MAX: u64 = 24 * 3600 * 1000;

/// How a step is retried.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Policy {
    /// The step is given up after so many failures.
    pub attempts: Option<u32>,
    /// No attempt is due later than this after the first.
    pub deadline: Option<u64>,
    /// The pause after the first failure. It doubles.
    pub pause: Option<u64>,
    /// The longest pause.
    pub pause_max: Option<u64>,
}

/// What operators see of an attempt that has failed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FailedAttempt {
    /// The step's position in the plan.
    pub step: usize,
    /// Whether it was the compensation.
    pub undo: bool,
    /// It counts from 1 at each step.
    pub number: u32,
    /// Its id.
    pub txn: TxnId,
    /// Who had it. It can be empty.
    pub worker: Arc<str>,
    /// When it was handed out.
    pub began: u64,
    /// When it failed.
    pub ended: u64,
    /// Why.
    pub error: Arc<str>,
    /// Where.
    pub traceback: Option<Arc<str>>,
}

impl Policy {
    fn pause(&self, failures: u32) -> u64 {
        let first = self.pause.unwrap_or(PAUSE);
        let most = self.pause_max.unwrap_or(PAUSE_MAX.max(first));
        most.min(first.saturating_mul(1 << failures.min(32)))
    }

    /// `next` is the time from the first attempt to the next one.
    fn is_spent(&self, failures: u32, next: u64) -> bool {
        self.attempts.is_some_and(|most| failures >= most)
            || self.deadline.is_some_and(|most| next > most)
    }
}

impl Saga {
    /// Remembers that the attempt which is out fails. Without `has_room`, it takes the place of all earlier ones.
    pub(crate) fn remember(
        &mut self,
        how: &Release,
        traceback: Option<Arc<str>>,
        has_room: bool,
        now: u64,
    ) {
        let Some(attempt) = &self.attempt else { return };
        let Some(by) = attempt.by.as_ref() else {
            return;
        };
        if matches!(how, Release::Refused(_) | Release::Later(..)) {
            return;
        }
        if !has_room {
            self.failed.clear();
        } else if self.failed.len() >= FAILED_MAX {
            self.failed.remove(1);
        }
        self.failed.reserve_exact(1);
        self.failed.push(FailedAttempt {
            step: self.path.position().unwrap_or_default(),
            undo: self.path.back,
            number: self.step.failures.saturating_add(1),
            txn: attempt.binding.txn,
            worker: by.worker.clone(),
            began: attempt.began,
            ended: now,
            error: how.why().into(),
            traceback: traceback.filter(|_| has_room),
        });
    }

    /// The bytes of its failed attempts.
    pub(super) fn failed_bytes(&self) -> usize {
        let bytes = |one: &FailedAttempt| {
            size_of::<FailedAttempt>()
                + one.error.len()
                + one.traceback.as_deref().map_or(0, str::len)
        };
        self.failed.iter().map(bytes).sum()
    }

    /// An ended saga keeps only its last traceback.
    pub(super) fn trim_failed(&mut self) {
        let traced = self.failed.iter_mut().filter(|one| one.traceback.is_some());
        traced.rev().skip(1).for_each(|one| one.traceback = None);
    }

    /// The attempt `txn` will never commit.
    pub(crate) fn release(&mut self, rules: Rules, txn: TxnId, how: &Release, now: u64) {
        let (attempt, why) = (self.attempt.take(), &Arc::<str>::from(how.why()));
        let by = attempt.as_ref().and_then(|attempt| attempt.by.as_ref());
        let policy = by.map(|by| by.policy).unwrap_or_default();
        self.step.took_effect |= released::means_took_effect(how);
        match how {
            Release::Refused(_)
                if (self.step.took_effect || self.step.may_have_acted)
                    && self.may_have_called(rules)
                    && self.current().is_some_and(|step| !step.pivot) =>
            {
                return self.abandon(rules, Some(txn), why.clone(), now);
            }
            Release::Refused(_) => return self.refuse(rules, Some(txn), why, now),
            Release::Later(after, progress) => {
                return self.postpone(rules, policy, progress.clone(), now.saturating_add(*after));
            }
            Release::Error(_) if rules.error_undoes() => {
                return self.refuse(rules, Some(txn), why, now);
            }
            Release::Error(_) => {
                let until = attempt
                    .as_ref()
                    .filter(|_| by.is_some())
                    .map(|one| one.until);
                self.step.quiet = self.step.quiet.max(until.filter(|until| *until <= now));
            }
            Release::Lapsed(_) => {
                self.step.lapses = self.step.lapses.saturating_add(1);
                self.step.quiet = self.step.quiet.max(attempt.map(|attempt| attempt.until));
            }
            Release::Stuck(_) if rules.never_stuck() => {}
            Release::Stuck(_) => _ = self.stuck.get_or_insert(Stuck::Damaged(why.clone())),
            Release::Fatal(_) => self.fail_for_good(why.clone()),
            Release::TookEffect(_) => {
                self.step.took_effect = true;
                self.fail_for_good(released::took_effect(why));
            }
        }
        self.step.may_have_acted |=
            rules.doubts_refusals && self.may_have_called(rules) && !rules.refusal_covers_all();
        let next = now.saturating_add(policy.pause(self.step.failures));
        self.step.retry_at = Some(next);
        self.step.failures = self.step.failures.saturating_add(1);
        self.step.error = Some((txn, why.clone()));
        let since_first = next.saturating_sub(self.step.began.unwrap_or(now));
        let goes_on = !self.path.back && self.stuck.is_none() && self.step.given_up.is_none();
        if goes_on && policy.is_spent(self.step.failures, since_first) {
            let (step, number) = (
                self.current().map_or("", |step| &step.name),
                self.step.failures,
            );
            let why = format!("{step} was given up after attempt {number}: {why}");
            (self.step.given_up, self.step.retry_at) = (Some(Record::cut(&why).into()), None);
        }
    }

    fn fail_for_good(&mut self, why: Arc<str>) {
        // If even the attempt that was to close a local step fails like this, a cancel cannot help.
        let (stuck, given_up) = match self.step.given_up {
            None => (Stuck::GivenUp(why.clone()), Some(why)),
            Some(_) => (Stuck::Damaged(why), None),
        };
        self.stuck.get_or_insert(stuck);
        self.step.given_up = given_up;
    }

    /// Whether an attempt that was taken back can still take effect, because its worker may only be paused.
    pub(super) fn has_stray_attempt(&self, now: u64) -> bool {
        let lasts = match self.current().map(|step| step.kind) {
            Some(StepKind::Call) => 0,
            Some(StepKind::Local) => MARKER_AGE_MAX,
            _ => return false,
        };
        self.step
            .quiet
            .is_some_and(|at| now < at.saturating_add(lasts))
    }

    /// Whether the saga can be undone without an answer of the current step.
    pub(super) fn may_give_up(&self, rules: Rules, declared: &Declared) -> bool {
        let is_last = self
            .path
            .position()
            .is_some_and(|at| at + 1 == self.steps().len());
        let may_be_final = self.current().is_some_and(|step| {
            let has_undo = declared.has_undo(rules, step);
            step.kind == StepKind::Call && (step.pivot || is_last && !has_undo)
        });
        !self.path.back && !self.is_past_pivot() && (!may_be_final || rules.pivot_given_up())
    }

    /// Acts on the wish to give up the current step. Returns whether the saga has moved.
    pub(super) fn give_up(&mut self, rules: Rules, declared: &Declared, now: u64) -> bool {
        let Some(why) = self.step.given_up.clone() else {
            return false;
        };
        let txn = self.step.error.as_ref().map(|(txn, _)| *txn);
        if !self.may_give_up(rules, declared) {
            self.stuck = Some(Stuck::GivenUp(why));
            return false;
        }
        if self.is_at(StepKind::Local) && !rules.local_given_up_unasked() {
            // The next attempt only closes the step.
            return false;
        }
        if !self.is_at(StepKind::Call) || rules.given_up_is_refused() {
            self.refuse(rules, txn, &why, now);
            return true;
        }
        self.abandon(rules, txn, why, now);
        true
    }

    /// Whether it is at a call that must be compensated if the saga turns back without its answer.
    pub(super) fn may_have_called(&self, rules: Rules) -> bool {
        let is_out = self.is_at(StepKind::Call) && self.step.called.is_some();
        is_out
            && !self.path.back
            && !self.is_past_pivot()
            && rules.deploys
            && !rules.abandoned_is_refused()
    }

    /// Turns back, beginning with the compensation of the current call.
    pub(super) fn abandon(&mut self, rules: Rules, txn: Option<TxnId>, why: Arc<str>, now: u64) {
        // A worker that has lost its lease may only be paused, and still make the call.
        let quiet = self
            .step
            .quiet
            .filter(|at| *at > now && !rules.undo_before_quiet());
        self.cause.get_or_insert(why);
        // It may be all that tells the compensation what to undo.
        let progress = self
            .step
            .progress
            .take()
            .filter(|_| !rules.given_up_progress_lost());
        self.note(MoveKind::GivenUp, txn, None, now);
        self.step.progress = progress;
        (self.path.at, self.path.back, self.step.retry_at) = (self.path.at + 1, true, quiet);
        self.step.quiet = quiet;
    }
}
