//! Which workers may run a saga's step, so that its path is one that a single release of the code has. This is rule S36.
//!
//! A step that chooses nothing means the next step of its worker's list, and that need not be the next of the saga's. And a
//! step that chooses counts on the steps that its own release has before it.

use std::sync::Arc;

use super::trails::bit;
use super::{Declared, Plan, Saga, Step, StepKind, Trails, list_of};
use crate::Rules;

/// All that decides which workers may run a saga's current step.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Place {
    pub(super) at: usize,
    /// The highest position at which the saga has been.
    reach: usize,
    /// The steps after which it has not come to the next of its list, each as the bit of its position.
    jumps: u32,
    /// No step follows, because the saga is being undone.
    pub(super) turns: bool,
    /// An earlier attempt may have left a marker, whose choice is meant in the saga's present plan.
    pub(super) may_be_marked: bool,
    pinned: bool,
    has_missed_signal: bool,
    /// The wait that has just ended, and the queued signal that it has taken.
    signal: Option<(Arc<str>, Arc<str>)>,
    plan: Arc<Plan>,
}

/// How a worker can serve a saga.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fit {
    /// It is of the saga's release.
    Same,
    /// It is of another one, whose code means the same for this saga.
    Keeps,
    /// The saga keeps its list, and is stuck if the step chooses, sets a timer or starts children.
    Plain,
    /// The saga takes the worker's plan.
    Moves,
}

pub(super) fn are_named_alike<'a>(
    one: impl IntoIterator<Item = &'a Step>,
    other: impl IntoIterator<Item = &'a Step>,
) -> bool {
    let name = |step: &'a Step| &step.name;
    one.into_iter().map(name).eq(other.into_iter().map(name))
}

/// The first step after the current one that can choose.
fn next_code<'a>(rest: impl IntoIterator<Item = &'a Step>) -> Option<&'a Step> {
    rest.into_iter()
        .skip(1)
        .find(|step| step.kind != StepKind::Wait)
}

impl Saga {
    pub(super) fn place(&self) -> Option<Place> {
        let (at, current) = self.path.position().zip(self.current())?;
        let path = || self.path.visits().map(|one| one.step).chain([at]);
        let jumps = path()
            .zip(path().skip(1))
            .filter(|(from, to)| from + 1 != *to);
        Some(Place {
            at,
            reach: path().fold(at, usize::max),
            jumps: jumps.fold(0, |all, (from, _)| all | bit(from)),
            turns: self.path.back || self.is_closing() && !current.pivot,
            may_be_marked: current.kind == StepKind::Local && self.step.called.is_some(),
            pinned: self.pinned,
            has_missed_signal: self.mailbox.has_missed,
            signal: self.last_taken(),
            plan: self.plan.clone()?,
        })
    }
}

impl Place {
    /// How a worker with the plan `worker` can serve the saga, if it has the code of the step.
    pub fn fit(
        &self,
        rules: Rules,
        (declared, trails): (&Declared, &Trails),
        worker: &Plan,
    ) -> Option<Fit> {
        let own = &self.plan.steps;
        if let Some((wait, signal)) = self.signal.as_ref().filter(|_| !self.turns)
            && worker.version <= self.plan.version
            && worker
                .step(wait)
                .is_some_and(|wait| wait.kind == StepKind::Wait && !wait.signals.contains(signal))
        {
            return None;
        }
        if are_named_alike(own, declared.listed(rules, worker)) {
            // Each service has versions of its own.
            let is_same = worker.version == self.plan.version || worker.is_shared();
            return Some(if is_same { Fit::Same } else { Fit::Keeps });
        }
        let theirs: Vec<_> = declared.listed(rules, worker).collect();
        let here = theirs
            .iter()
            .position(|step| step.name == own[self.at].name);
        let Some(here) = here.filter(|_| !self.turns && !rules.any_release_serves()) else {
            // A retired step is there only for the lists of earlier releases.
            return Some(Fit::Keeps);
        };
        let (trail, their_trail) = (
            trails.of(list_of(own)),
            trails.of(list_of(theirs.iter().copied())),
        );
        let (rest, their_rest) = (&own[self.at..], || theirs[here..].iter().copied());
        if !trail.has_chosen(self.at) && self.differs_elsewhere(declared, worker, &theirs) {
            return Some(Fit::Keeps);
        }
        let is_plain = !trail.has_chosen(self.at) && !their_trail.has_chosen(here);
        let is_proven = is_plain && trail.is_straight(self.at);
        let is_current = |step: &&Step| worker.retired.iter().all(|one| one.name != step.name);
        if is_proven && are_named_alike(own.iter().filter(is_current), theirs.iter().copied()) {
            return Some(Fit::Plain);
        }
        let missed = their_trail.chosen & !trail.chosen & bit(self.reach).wrapping_sub(1);
        let has_jumps = (self.jumps & !their_trail.chosen) | missed == 0 || rules.move_any_jump();
        if has_jumps && self.may_move(rules, declared, worker, &theirs) {
            return Some(Fit::Moves);
        }
        if !self.pinned
            && (are_named_alike(rest, their_rest()) || self.jumps == 0 && !trails.have_choices())
        {
            return Some(Fit::Keeps);
        }
        // Code that does not know an earlier step may do that step's work again, where the saga's release would jump.
        let is_known = |step: &Step| {
            step.kind == StepKind::Wait
                || worker.step(&step.name).is_some()
                || declared.is_beyond(worker, &step.name)
        };
        let knows_past = own[..self.reach].iter().all(is_known)
            || rest.len() == 1
            || rules.unknown_past_ignored();
        let has_same_next =
            are_named_alike(next_code(rest), next_code(their_rest())) || rules.other_next_ignored();
        (is_plain && knows_past && has_same_next).then_some(Fit::Plain)
    }

    /// Whether the saga can wait for its own release. One that is undone chooses nothing, and some lists are of no release.
    pub fn can_be_pinned(&self) -> bool {
        self.pinned && !self.turns
    }

    /// Whether the two lists differ only in what other services have changed.
    fn differs_elsewhere(&self, declared: &Declared, worker: &Plan, theirs: &[&Step]) -> bool {
        let is_behind = worker.version < self.plan.version;
        let counts = |step: &&Step| {
            let is_elsewhere = worker
                .step(&step.name)
                .is_some_and(|own| own.kind == StepKind::Elsewhere);
            !(is_behind && is_elsewhere || declared.is_beyond(worker, &step.name))
        };
        are_named_alike(
            self.plan.steps.iter().filter(counts),
            theirs.iter().copied().filter(counts),
        )
    }

    /// Whether the saga's past would have been the same with `worker`, whose plan knows the present steps of all services.
    fn may_move(&self, rules: Rules, declared: &Declared, worker: &Plan, theirs: &[&Step]) -> bool {
        let own = &self.plan.steps;
        let is_alike = are_named_alike(
            &own[..=self.reach],
            theirs.iter().copied().take(self.reach + 1),
        );
        let is_new_wait =
            |step: &&Step| step.kind == StepKind::Wait && self.plan.step(&step.name).is_none();
        (is_alike || rules.move_any_past())
            && (!self.may_be_marked || rules.move_beside_marker())
            && !(self.has_missed_signal && theirs.iter().any(is_new_wait))
            && own
                .iter()
                .all(|step| !declared.is_beyond(worker, &step.name))
            && (!worker.is_shared() || declared.objection(rules, worker).is_none())
    }
}
