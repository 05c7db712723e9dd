//! The path that a saga takes through its plan: which step follows, what there is to compensate, and where a loop ends.

use std::sync::Arc;

use super::released::{RESTLESS, TOO_LONG};
use super::{DATA_MAX, Move, MoveKind, NO_VALUE, Refusal, Saga, SagaName, StepKind};
use crate::Rules;

/// How many visits a saga may have that could still be undone.
pub const PATH_MAX: usize = 1000;
/// How many bytes the results of its repeated visits may have meanwhile.
const PATH_BYTES_MAX: usize = 1 << 20;
/// How many steps it may repeat in a row without a rest.
pub const RUN_MAX: u32 = 10_000;
/// A visit that lasts so long is a rest.
const REST: u64 = 1000;

/// What a step says about the rest of its saga.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Then {
    /// Without it, the next step of the list follows.
    pub goto: Option<Goto>,
    /// The time of the step that follows.
    pub wake: Option<Wake>,
    /// The sagas that it starts as its children, with their inputs.
    pub children: Vec<(SagaName, Arc<str>)>,
}

/// A step's choice.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Goto {
    /// The step with this name follows.
    Step(Arc<str>),
    /// The saga is done.
    End,
}

/// When a wait runs out, or another step begins.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Wake {
    /// At this time.
    At(u64),
    /// So long after the step before it is done.
    After(u64),
}

/// The visits of a saga, and its place among them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Path {
    /// How many of the visits in `moves` are not undone.
    pub at: usize,
    /// Whether it is being undone.
    pub back: bool,
    /// What has happened, oldest first: at most two moves for each visit of a step.
    pub moves: Vec<Move>,
    /// The position of the step that is done next. `None` while it has followed its list: that is then `at`.
    pub next: Option<usize>,
    /// How often it has done that step before.
    pub repeats: u32,
    /// How many visits in a row were repeats without a rest.
    pub run: u32,
}

impl Path {
    /// The steps that have happened, or may have, oldest first. The first `at` are not undone.
    pub(super) fn visits(&self) -> impl DoubleEndedIterator<Item = &Move> {
        let all = self.moves.iter();
        all.filter(|one| matches!(one.kind, MoveKind::Done | MoveKind::GivenUp))
    }

    /// The visit that is compensated next.
    pub(super) fn undoing(&self) -> Option<&Move> {
        let last = self.at.checked_sub(1).filter(|_| self.back)?;
        self.visits().nth(last)
    }

    /// Where the current step is in the plan.
    pub(super) fn position(&self) -> Option<usize> {
        match self.next {
            None => self.at.checked_sub(usize::from(self.back)),
            Some(_) if self.back => Some(self.undoing()?.step),
            next => next,
        }
    }

    /// How many visits of the current step came before the one that is done or undone next.
    #[doc(hidden)]
    pub fn current_repeats(&self) -> u32 {
        match self.back {
            true => self.undoing().map_or(0, |one| one.repeats),
            false => self.repeats,
        }
    }

    /// The bytes of the results of the visits that were repeats.
    pub(super) fn repeated_bytes(&self) -> usize {
        let repeats = self.moves.iter().filter(|one| one.repeats > 0);
        repeats
            .filter_map(|one| one.result.as_deref())
            .map(str::len)
            .sum()
    }
}

impl Saga {
    /// When it came to the current step.
    pub(super) fn entered(&self) -> u64 {
        self.path.moves.last().map_or(self.started, |last| last.at)
    }

    /// Whether it has done its last step.
    #[doc(hidden)]
    pub fn is_through(&self) -> bool {
        !self.path.back && self.plan.is_some() && self.path.position() == Some(self.steps().len())
    }

    pub(super) fn is_past_marked_pivot(&self) -> bool {
        let is_pivot = |one: &Move| self.steps().get(one.step).is_some_and(|step| step.pivot);
        !self.path.back && self.path.visits().any(is_pivot)
    }

    /// Whether its current step has code, and must not begin yet.
    pub(super) fn sleeps(&self) -> bool {
        self.step.wake.is_some() && !self.is_at(StepKind::Wait) && !self.is_at(StepKind::Elsewhere)
    }

    /// The latest result of each step that was done, by name. A compensation gets those of the time after its visit.
    pub fn results(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut latest: Vec<Option<&Move>> = vec![None; self.steps().len()];
        for (number, one) in self.path.visits().enumerate() {
            if let Some(slot) = latest.get_mut(one.step)
                && (number < self.path.at || slot.is_none())
            {
                *slot = Some(one);
            }
        }
        self.steps().iter().zip(latest).filter_map(|(step, one)| {
            let done = one.filter(|one| one.kind == MoveKind::Done)?;
            Some((&*step.name, done.result.as_deref().unwrap_or(NO_VALUE)))
        })
    }

    /// Whether the current step can have this result, in place of its earlier one.
    pub(crate) fn has_room_for_result(&self, rules: Rules, value: &str) -> bool {
        let is_own =
            |(name, _): &(&str, &str)| self.current().is_some_and(|step| *step.name == **name);
        let earlier = self
            .results()
            .find(is_own)
            .filter(|(_, value)| *value != NO_VALUE);
        let freed = earlier.map_or(0, |(_, value)| value.len());
        let used = if rules.deploys {
            self.own_bytes()
        } else {
            self.data_bytes()
        };
        // The result in a marker must not stop a cancel.
        value == NO_VALUE
            || used + value.len() <= DATA_MAX + freed
            || rules.deploys && self.is_closing()
    }

    /// The bytes of its input and of what its code has returned. What others send must not take the room of a result.
    pub(super) fn own_bytes(&self) -> usize {
        let is_wait = |name| {
            self.steps()
                .iter()
                .any(|step| step.kind == StepKind::Wait && &*step.name == name)
        };
        let results = self.results().filter(|(name, _)| !is_wait(*name));
        let all = results.map(|(_, value)| value).chain([&*self.input]);
        all.filter(|value| *value != NO_VALUE).map(str::len).sum()
    }

    fn target(&self, goto: &Goto) -> Option<usize> {
        match goto {
            Goto::End => Some(self.steps().len()),
            Goto::Step(name) => self.steps().iter().position(|step| step.name == *name),
        }
    }

    /// Refuses a name that the plan lacks.
    pub(crate) fn check_goto<'a>(
        &self,
        rules: Rules,
        goto: Option<&'a Goto>,
    ) -> Result<(), (Refusal, &'a str)> {
        match goto.filter(|goto| self.target(goto).is_none() && !rules.unknown_step_ignored()) {
            Some(Goto::Step(name)) => Err((Refusal::NoSuchStep, name)),
            _ => Ok(()),
        }
    }

    /// What counts in place of the `then` of the attempt that is out. A compensation chooses nothing. A local step that is
    /// closed for a cancel reports what its marker holds, and a wrong choice there must not stop the cancel.
    pub(crate) fn substitute(&self, then: &Then) -> Option<Then> {
        let closes = self.is_closing() && *then != Then::default();
        match self.current()? {
            _ if self.path.back => Some(Then::default()),
            step if closes && !step.pivot => Some(Then {
                goto: Some(Goto::Step(step.name.clone())),
                ..Then::default()
            }),
            _ => None,
        }
    }

    /// The current step is done, and the saga comes to the one that follows.
    pub(super) fn go_on(&mut self, rules: Rules, then: &Then, now: u64) {
        let (Some(done), repeats) = (self.path.position(), self.path.repeats) else {
            return;
        };
        let chosen = then.goto.as_ref().and_then(|goto| self.target(goto));
        self.path.next = chosen.or(self.path.next.map(|_| done + 1));
        self.path.at += 1;
        self.adopt(done, repeats, &then.children);
        if repeats > 0 && (self.is_past_marked_pivot() || rules.path_dropped_early()) {
            self.path
                .moves
                .retain(|one| one.step != done || one.repeats == repeats);
            self.path.at = self.path.visits().count();
        }
        let before = self
            .path
            .visits()
            .rfind(|one| Some(one.step) == self.path.position());
        let before = before.filter(|_| !rules.visit_unnumbered());
        self.path.repeats = before.map_or(0, |one| one.repeats.saturating_add(1));
        let Some(step) = self.current().cloned() else {
            return;
        };
        if self.path.repeats > 0 && step.is_plain_wait() && !rules.old_signal_counts() {
            self.mailbox.signals.retain(|(wait, _)| *wait != step.name);
        }
        let wake = then.wake.filter(|_| !rules.timer_ignored());
        self.step.wake = wake.map(|wake| match wake {
            Wake::At(at) => at,
            Wake::After(time) => now.saturating_add(time),
        });
    }

    /// Counts the current visit, which ends now.
    pub(super) fn count_run(&mut self, now: u64) {
        let has_rested = self.path.repeats == 0 || now.saturating_sub(self.entered()) >= REST;
        self.path.run = if has_rested { 0 } else { self.path.run + 1 };
    }

    /// Why its loop must not go on.
    pub(super) fn overrun(&self, rules: Rules) -> Option<&'static str> {
        if self.path.back || self.path.next.is_none() || self.is_through() || rules.endless_loop() {
            return None;
        }
        let is_long = (self.path.at >= PATH_MAX || self.path.repeated_bytes() > PATH_BYTES_MAX)
            && !self.is_past_marked_pivot();
        let restless = (self.path.run >= RUN_MAX).then_some(RESTLESS);
        is_long.then_some(TOO_LONG).or(restless)
    }
}
