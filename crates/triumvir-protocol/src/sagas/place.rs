//! Which workers may run a saga's step, so that its path is one that a single release of the code has. This is rule S36.
//!
//! A step that chooses nothing means the next step of its worker's list, and that need not be the next of the saga's.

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
    /// An earlier attempt may have left a marker, which says nothing if the next step of the list follows.
    pub(super) may_be_marked: bool,
    /// The saga got its plan below feature level 12, and has followed its list so far.
    is_unpinned: bool,
    plan: Arc<Plan>,
}

/// How a worker can serve a saga.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fit {
    /// It is of the saga's release.
    Same,
    /// It is of another one, and the saga keeps its list.
    Keeps,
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

impl Saga {
    /// `None` if any worker with the code will do, because no step follows.
    pub(super) fn place(&self) -> Option<Place> {
        let turns = self.path.back || self.is_closing() && !self.current()?.pivot;
        let at = self
            .path
            .position()
            .filter(|at| !turns && *at < self.steps().len())?;
        let path = || self.path.moves.iter().map(|one| one.step).chain([at]);
        let jumps = path()
            .zip(path().skip(1))
            .filter(|(from, to)| from + 1 != *to);
        Some(Place {
            at,
            reach: path().fold(at, usize::max),
            jumps: jumps.fold(0, |all, (from, _)| all | bit(from)),
            may_be_marked: self.is_at(StepKind::Local) && self.step.called.is_some(),
            is_unpinned: !self.pinned && self.path.next.is_none(),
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
        if are_named_alike(own, declared.listed(rules, worker)) {
            // Each service has versions of its own.
            let is_same = worker.version == self.plan.version || worker.is_shared();
            return Some(if is_same { Fit::Same } else { Fit::Keeps });
        }
        let theirs: Vec<_> = declared.listed(rules, worker).collect();
        let here = theirs
            .iter()
            .position(|step| step.name == own[self.at].name);
        let Some(here) = here.filter(|_| !rules.any_release_serves()) else {
            // A retired step is there only for the lists of earlier releases.
            return Some(Fit::Keeps);
        };
        let (trail, their_trail) = (
            trails.of(list_of(own)),
            trails.of(list_of(theirs.iter().copied())),
        );
        let (rest, their_rest) = (&own[self.at..], || theirs[here..].iter().copied());
        if are_named_alike(rest, their_rest())
            || !trail.has_chosen(self.at) && self.differs_elsewhere(declared, worker, their_rest())
        {
            return Some(Fit::Keeps);
        }
        let is_straight = |at| trail.is_straight(at) || rules.keep_unproven();
        let is_new = |step: &&Step| self.plan.step(&step.name).is_none();
        // To fall through to a new step may be how the new code takes a branch.
        let is_plain =
            their_rest().nth(1).filter(is_new).is_none() || their_trail.is_straight(here);
        let is_linear = trail.chosen | their_trail.chosen == 0
            && is_plain
            && (self.at..).zip(rest).all(|(at, step)| {
                step.kind == StepKind::Wait || is_straight(at) && worker.step(&step.name).is_some()
            });
        let may_keep = is_straight(self.at) && !their_trail.has_chosen(here)
            || self.is_unpinned && !trails.have_choices();
        // The signal for a new wait may have been refused already.
        let adds_wait = their_rest()
            .filter(is_new)
            .any(|step| step.kind == StepKind::Wait);
        if is_linear || may_keep && adds_wait {
            return Some(Fit::Keeps);
        }
        let is_marker_clear = !self.may_be_marked
            || are_named_alike(rest.get(1), their_rest().nth(1))
            || rules.move_beside_marker();
        if is_marker_clear && self.may_move(rules, (declared, trails), worker) {
            return Some(Fit::Moves);
        }
        may_keep.then_some(Fit::Keeps)
    }

    /// Whether the rest of the two lists differs only in what other services have changed, and `worker` has not learnt yet.
    fn differs_elsewhere<'a>(
        &'a self,
        declared: &Declared,
        worker: &Plan,
        their_rest: impl Iterator<Item = &'a Step>,
    ) -> bool {
        let is_behind = worker.version < self.plan.version;
        let counts = |step: &&Step| {
            let is_elsewhere = worker
                .step(&step.name)
                .is_some_and(|own| own.kind == StepKind::Elsewhere);
            !(is_behind && is_elsewhere || declared.is_beyond(worker, &step.name))
        };
        are_named_alike(
            self.plan.steps[self.at..].iter().filter(counts),
            their_rest.filter(counts),
        )
    }

    /// Whether the path so far is also one of `worker`, and that plan knows the present steps of all other services.
    pub(super) fn may_move(
        &self,
        rules: Rules,
        (declared, trails): (&Declared, &Trails),
        worker: &Plan,
    ) -> bool {
        let (own, theirs) = (|| self.plan.steps.iter(), || declared.listed(rules, worker));
        let is_alike = are_named_alike(own().take(self.reach + 1), theirs().take(self.reach + 1));
        let has_jumps =
            self.jumps & !trails.of(list_of(theirs())).chosen == 0 || rules.move_any_jump();
        (is_alike || rules.move_any_past())
            && has_jumps
            && own().all(|step| !declared.is_beyond(worker, &step.name))
            && (!worker.is_shared() || declared.objection(rules, worker).is_none())
    }
}
