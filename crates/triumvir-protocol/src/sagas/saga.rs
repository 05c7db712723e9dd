//! The state of one saga, and what can be read from it. `course.rs` changes it.

use std::fmt;
use std::sync::Arc;

use super::{
    CALL_RETRIED_FOR, Cancel, Claimant, CurrentStep, DATA_MAX, FailedAttempt, Family, Heard,
    Mailbox, NO_VALUE, Path, Place, Plan, Step, StepKind, Stuck, Task, Then, Tombstone,
};
use crate::{Digest, TxnId};

/// A saga's kind and business key: `order/42`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SagaName(pub Arc<str>);

impl SagaName {
    /// What stands before the first slash.
    pub fn kind(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(kind, _)| kind)
    }
}

impl fmt::Display for SagaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// One saga.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Saga {
    /// What it was started with.
    pub input: Arc<str>,
    /// When it was started.
    pub started: u64,
    /// The transaction that starts it, until that has ended.
    pub starting: Option<Binding>,
    /// `None` until the first claim.
    pub plan: Option<Arc<Plan>>,
    /// Where it has been, and where it goes.
    #[doc(hidden)]
    pub path: Path,
    /// How the attempts at its current step have gone.
    #[doc(hidden)]
    pub step: CurrentStep,
    /// Its signals.
    #[doc(hidden)]
    pub mailbox: Mailbox,
    /// Its parent and children.
    #[doc(hidden)]
    pub family: Family,
    /// The attempt that is out.
    pub attempt: Option<Box<Attempt>>,
    /// Some of its failed attempts, at all steps, oldest first.
    pub failed: Vec<FailedAttempt>,
    /// Why it is undone, or will be.
    pub cause: Option<Arc<str>>,
    /// Why it needs an operator.
    pub stuck: Option<Stuck>,
    /// It is stuck because the cluster was restored, and may be several steps behind.
    pub restored: bool,
    /// When it ended.
    pub ended: Option<u64>,
    /// An operator has ended it where it was.
    pub terminated: bool,
    /// The end of another saga has started it, so its own end starts none.
    pub is_history: bool,
    /// While it is starting: the ended saga whose name it takes.
    pub replaces: Option<Tombstone>,
    /// If another saga has started it: what stands for `started` in its idempotency keys.
    pub seed: Option<u64>,
    /// False if it got its plan below feature level 12, or if an operator has given it a list that no release has.
    #[doc(hidden)]
    pub pinned: bool,
    /// What has become of its last cancel.
    #[doc(hidden)]
    pub cancel: Option<Cancel>,
    /// The trace context of its attempts.
    #[doc(hidden)]
    pub trace: Option<Arc<str>>,
}

/// What the sagas in one queue for workers have in common. The default is that of a new saga.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Need {
    /// The code, or with `None` a plan.
    pub task: Option<Task>,
    /// How many attempts at the step were lost with their workers, two at most.
    pub lapses: u32,
    /// What the worker's plan must fit.
    pub place: Option<Place>,
}

/// A transaction on which a saga depends.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Binding {
    /// Its id.
    pub txn: TxnId,
    /// It has ended with a commit, which an outside resource has not confirmed yet.
    pub committed: bool,
}

/// A worker's try at the current step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Attempt {
    /// Its transaction.
    pub binding: Binding,
    /// When the leader takes it back.
    pub until: u64,
    /// The only content that may commit, and the step's result then.
    pub result: Option<(Digest, Arc<str>)>,
    /// Who has it. `None` below feature level 8.
    pub by: Option<Claimant>,
    /// When it was handed out, if `by` is known.
    pub began: u64,
    /// What follows if it commits with its result. The children are without their inputs.
    pub then: Then,
    /// The time that each heartbeat gives it, if one has come.
    pub beat: Option<u64>,
    /// The highest number of a progress in its heartbeats.
    #[doc(hidden)]
    pub progress_number: u64,
    /// It is a run, and its worker has not said how far it has come.
    #[doc(hidden)]
    pub runs_ahead: bool,
    /// How many steps its run had done before the current one.
    #[doc(hidden)]
    pub passed: u32,
}

/// The end of a step or of a compensation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Move {
    /// The step's position in the plan.
    pub step: usize,
    /// How it ended.
    pub kind: MoveKind,
    /// When.
    pub at: u64,
    /// The last attempt. A wait has none, nor has a skipped step.
    pub txn: Option<TxnId>,
    /// How many attempts had failed before.
    pub failures: u32,
    /// The result of a step that is done, unless it is [`NO_VALUE`].
    pub result: Option<Arc<str>>,
    /// Whether an operator has skipped it.
    pub skipped: bool,
    /// The worker of the last attempt, if it has a name.
    pub worker: Option<Arc<str>>,
    /// How many visits of this step came before.
    pub repeats: u32,
    /// What stands for `repeats` in its idempotency keys, if they depend on a signal.
    pub heard: Option<Heard>,
}

/// How a step has ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MoveKind {
    /// It is done.
    Done,
    /// It was refused, and did nothing.
    Refused,
    /// Its compensation is done.
    Undone,
    /// A call was given up, and may have had its effect.
    GivenUp,
}

/// A summary of [`Saga`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SagaState {
    /// The transaction that starts it has not ended.
    Starting,
    /// A step is due, or runs.
    Running,
    /// It waits for a signal, a time, its children or its parent.
    Waiting,
    /// A compensation is due, or runs.
    Undoing,
    /// It needs an operator.
    Stuck,
    /// All steps are done.
    Done,
    /// All steps that were done are compensated.
    Undone,
    /// An operator has ended it, perhaps half done.
    Terminated,
}

impl Saga {
    /// The summary.
    pub fn state(&self) -> SagaState {
        match self {
            Self {
                starting: Some(_), ..
            } => SagaState::Starting,
            Self {
                terminated: true, ..
            } => SagaState::Terminated,
            Self { ended: Some(_), .. } if self.path.back => SagaState::Undone,
            Self { ended: Some(_), .. } => SagaState::Done,
            Self { stuck: Some(_), .. } => SagaState::Stuck,
            _ if self.path.back => SagaState::Undoing,
            _ if self.is_at(StepKind::Wait) || self.sleeps() || self.is_through() => {
                SagaState::Waiting
            }
            _ => SagaState::Running,
        }
    }

    /// The steps of its plan.
    pub fn steps(&self) -> &[Step] {
        self.plan.as_ref().map_or(&[], |plan| &plan.steps)
    }

    /// The step that is done or undone next.
    pub fn current(&self) -> Option<&Step> {
        self.steps().get(self.path.position()?)
    }

    /// Whether the current step is of this kind.
    pub fn is_at(&self, kind: StepKind) -> bool {
        self.current().is_some_and(|step| step.kind == kind)
    }

    /// Whether it can no longer be undone, unless it is a child. The last step is a pivot, too.
    pub fn is_past_pivot(&self) -> bool {
        self.is_through() && !self.family.is_recalled() || self.is_past_marked_pivot()
    }

    /// Whether it may still need the step `name`, or the compensation in its plan.
    pub fn may_run(&self, name: &str) -> bool {
        self.may_need(name, |step| step.undo)
    }

    /// The same, if `has_undo` says which steps have a compensation.
    #[doc(hidden)]
    pub fn may_need(&self, name: &str, has_undo: impl Fn(&Step) -> bool) -> bool {
        let mut named = self
            .steps()
            .iter()
            .enumerate()
            .filter(|(_, step)| *step.name == *name);
        named.any(|(at, step)| {
            let has_run = self
                .path
                .visits()
                .take(self.path.at)
                .any(|one| one.step == at);
            let may_come =
                !self.path.back && !self.is_through() && (self.path.next.is_some() || !has_run);
            may_come || has_run && has_undo(step) && !self.is_final()
        })
    }

    /// The transaction that must end before the saga moves.
    pub fn binding(&self) -> Option<Binding> {
        self.starting
            .or(self.attempt.as_ref().map(|attempt| attempt.binding))
    }

    /// What it needs from a worker now: this code, or with `Some(None)` a plan. A stuck saga gets its plan, so that an
    /// operator can skip steps.
    pub fn need(&self) -> Option<Option<Task>> {
        match self.state() {
            SagaState::Running | SagaState::Stuck if self.plan.is_none() && !self.path.back => {
                Some(None)
            }
            SagaState::Running | SagaState::Undoing
                if self.attempt.is_none()
                    && self.step.retry_at.is_none()
                    && !self.sleeps()
                    && !self.awaits_children() =>
            {
                Some(Some(self.current()?.task(self.path.back)))
            }
            _ => None,
        }
    }

    /// Its [need](Saga::need), with all else that the leader must know to choose a worker.
    #[doc(hidden)]
    pub fn whole_need(&self) -> Option<Need> {
        Some(Need {
            task: self.need()?,
            lapses: self.step.lapses.min(2),
            place: self.place(),
        })
    }

    /// When it changes by itself next, unless an attempt is out.
    pub fn timer(&self) -> Option<u64> {
        if self.untold().next().is_some() || self.owes_successor() {
            return Some(0);
        }
        if self.ended.is_some() || self.stuck.is_some() || self.binding().is_some() {
            return None;
        }
        let (call, wake) = (self.key_expires(), self.step.wake.filter(|_| self.sleeps()));
        let wait = self
            .wait_until()
            .filter(|_| !self.family.has_recalled_late_ones() && !self.awaits_sender());
        [self.step.retry_at, call, self.time_limit(), wait, wake]
            .into_iter()
            .flatten()
            .min()
    }

    /// When the provider of the current call may forget its key. A marker stays for as long as it is needed.
    pub(super) fn key_expires(&self) -> Option<u64> {
        let called = self.step.called.filter(|_| !self.is_at(StepKind::Local))?;
        Some(called.saturating_add(CALL_RETRIED_FOR))
    }

    /// It may still need the markers that its attempts have written since this time.
    pub(super) fn needs_markers_since(&self) -> Option<u64> {
        match self.restored {
            _ if self.ended.is_some() => None,
            true => Some(self.started),
            false => self.step.called.filter(|_| self.is_at(StepKind::Local)),
        }
    }

    /// The signals that came before its plan, and for which that has no wait.
    pub fn unheard(&self) -> impl Iterator<Item = &Arc<str>> {
        let names = self.mailbox.signals.iter().map(|(wait, _)| wait);
        names.filter(|wait| {
            self.plan
                .as_ref()
                .is_some_and(|plan| plan.wait(wait).is_none())
        })
    }

    /// When its time limit passes, if that still counts.
    pub fn time_limit(&self) -> Option<u64> {
        let within = self.plan.as_ref()?.within?;
        (self.cause.is_none() && !self.is_past_pivot()).then(|| self.started.saturating_add(within))
    }

    /// When the current wait runs out.
    pub fn wait_until(&self) -> Option<u64> {
        let wait = self.current().filter(|step| step.kind == StepKind::Wait)?;
        let own = wait.within.map(|time| self.entered().saturating_add(time));
        self.step.wake.or(own)
    }

    /// The signal for the wait `name`.
    pub fn signal(&self, name: &str) -> Option<&Arc<str>> {
        let found = self
            .mailbox
            .signals
            .iter()
            .find(|(wait, _)| **wait == *name);
        found.map(|(_, value)| value)
    }

    /// The bytes of its input, the latest result of each step, and the signals of its plain waits.
    pub fn data_bytes(&self) -> usize {
        let results = self
            .results()
            .filter(|(step, _)| self.signal(step).is_none());
        let results = results.map(|(_, value)| value);
        let signals = self.mailbox.signals.iter().map(|(_, value)| &**value);
        let pending = self
            .attempt
            .iter()
            .filter_map(|one| Some(&*one.result.as_ref()?.1));
        let all = results.chain(signals).chain(pending).chain([&*self.input]);
        all.filter(|value| *value != NO_VALUE).map(str::len).sum()
    }

    /// The same, and the bytes that have limits of their own.
    pub(super) fn held_bytes(&self) -> usize {
        let progress = self.step.progress.as_deref().map_or(0, str::len);
        self.data_bytes()
            + self.path.repeated_bytes()
            + self.mailbox.inbox_bytes()
            + self.family.children_bytes()
            + progress
    }

    /// The name of the worker that has the attempt.
    pub fn worker(&self) -> Option<&Arc<str>> {
        let by = self.attempt.as_ref()?.by.as_ref()?;
        Some(&by.worker).filter(|name| !name.is_empty())
    }

    /// The lease of the attempt that is out.
    pub fn lease(&self) -> Option<u64> {
        self.attempt.as_ref()?.by.as_ref()?.lease
    }

    /// Whether one more value fits.
    pub fn has_room_for(&self, value: &str) -> bool {
        value == NO_VALUE || self.data_bytes() + value.len() <= DATA_MAX
    }

    /// Whether the current compensation is that of a call which was given up.
    pub fn undoes_unknown(&self) -> bool {
        self.path
            .undoing()
            .is_some_and(|one| one.kind == MoveKind::GivenUp)
    }
}
