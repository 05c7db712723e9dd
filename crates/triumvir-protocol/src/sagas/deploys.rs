//! What happens to a saga when a worker of another release runs its step. `place.rs` says when one may.

use std::sync::Arc;

use super::place::are_named_alike;
use super::{
    Attempt, Claimant, Declared, Fit, Goto, Plan, Refusal, Saga, Step, StepKind, Then, Trails,
    list_of,
};
use crate::Rules;

/// The feature level since which the rules from S36 on apply.
pub const DEPLOY_LEVEL: u32 = 12;

/// The plan of the worker that claims a step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Deployed {
    /// It has this [list](list_of), which the leader expects the saga to have.
    Same(u64),
    /// It has another one. In an attempt, this is the plan that the saga takes if the step chooses.
    Other(Arc<Plan>),
}

impl Attempt {
    /// The plan that its saga takes if it chooses this step.
    pub(super) fn plan_with(&self, name: &str) -> Option<&Plan> {
        match self.by.as_ref()?.deployed.as_ref()? {
            Deployed::Other(plan) => plan.step(name).map(|_| &**plan),
            Deployed::Same(_) => None,
        }
    }
}

impl Saga {
    /// Returns whether `by` may have the current step, and takes its plan if that is needed.
    pub(super) fn admit(
        &mut self,
        rules: Rules,
        (declared, trails): (&Declared, &Trails),
        by: &mut Claimant,
    ) -> bool {
        let Some((deployed, place)) = by.deployed.take().zip(self.place()) else {
            return true;
        };
        let worker = match deployed {
            Deployed::Same(list) => {
                by.deployed = Some(deployed);
                return list == list_of(self.steps());
            }
            Deployed::Other(worker) => worker,
        };
        let theirs = declared.complete(rules, &worker);
        by.deployed = match place.fit(rules, (declared, trails), &worker) {
            None => return false,
            Some(Fit::Keeps) => {
                let may_move = place.may_move(rules, (declared, trails), &worker)
                    && !rules.choice_keeps_plan();
                may_move.then_some(Deployed::Other(theirs))
            }
            Some(fit) => {
                if fit == Fit::Moves {
                    self.take_plan(&theirs);
                }
                Some(Deployed::Same(list_of(self.steps())))
            }
        };
        true
    }

    /// The list and the position about which the result of the attempt that is out is evidence.
    pub(crate) fn witnessed(&self) -> Option<(u64, usize)> {
        match self.attempt.as_ref()?.by.as_ref()?.deployed {
            Some(Deployed::Same(list)) => Some((list, self.path.position()?)),
            _ => None,
        }
    }

    /// `attempt` has committed. A step that it has chosen is meant in the plan of its worker.
    pub(crate) fn follow(&mut self, attempt: &Attempt, then: &Then) {
        if let Some(Goto::Step(name)) = &then.goto
            && let Some(plan) = attempt.plan_with(name)
        {
            self.take_plan(plan);
        }
    }

    /// An operator lets it go on in the plan that new sagas get, whatever steps that has before the current one.
    pub(crate) fn move_on(&mut self, rules: Rules, declared: &Declared) -> Result<(), Refusal> {
        if self.ended.is_some() {
            return Err(Refusal::Ended);
        }
        let (new, place) = declared
            .winner(rules)
            .zip(self.place())
            .ok_or(Refusal::NoPlace)?;
        let current = self.current().ok_or(Refusal::NoPlace)?;
        let position = |step: &Step| new.steps.iter().position(|one| one.name == step.name);
        let here = position(current).ok_or(Refusal::NoPlace)?;
        let kinds = [current.kind, new.steps[here].kind];
        // A step that has changed sides would run twice, or never.
        let stays =
            |(at, step)| position(step).is_none_or(|there| (there < here) == (at < place.at));
        if kinds[0] != kinds[1] && !kinds.contains(&StepKind::Elsewhere)
            || !self.steps().iter().enumerate().all(stays)
        {
            return Err(Refusal::NoPlace);
        }
        if are_named_alike(&self.steps()[place.at..], &new.steps[here..]) && self.stuck.is_none() {
            return Ok(());
        }
        if self.attempt.is_some() {
            return Err(Refusal::Undecided);
        }
        let has_same_next =
            are_named_alike(self.steps().get(place.at + 1), new.steps.get(here + 1));
        if place.may_be_marked && self.step.quiet.is_some() && !has_same_next {
            return Err(Refusal::StrayAttempt);
        }
        self.take_plan(&new);
        Ok(())
    }

    /// It keeps its time limit, its waits, and the steps at which it has been. Those that `new` lacks go to the front, where
    /// only their compensations are reached.
    fn take_plan(&mut self, new: &Plan) {
        let (Some(old), Some(at)) = (self.plan.take(), self.path.position()) else {
            return;
        };
        let is_past = |own: &&Step| {
            let mut past = self.path.moves.iter().map(|one| one.step).chain([at]);
            past.any(|at| old.steps[at].name == own.name)
        };
        let merged = new.steps.iter().map(|step| {
            let stays = |own: &&Step| is_past(own) || [own.kind, step.kind] == [StepKind::Wait; 2];
            old.step(&step.name).filter(stays).unwrap_or(step)
        });
        let lost = old
            .steps
            .iter()
            .filter(|own| is_past(own) && new.step(&own.name).is_none());
        let steps: Vec<_> = lost.chain(merged).cloned().collect();
        let moved = |at: usize| {
            let found = steps
                .iter()
                .position(|step| step.name == old.steps[at].name);
            found.unwrap_or_default()
        };
        if (0..=at).any(|one| {
            steps
                .get(one)
                .is_none_or(|step| step.name != old.steps[one].name)
        }) {
            self.path.next = Some(moved(at));
        }
        let moves = self.path.moves.iter_mut().map(|one| &mut one.step);
        let failed = self.failed.iter_mut().map(|one| &mut one.step);
        let children = self.family.children.iter_mut().map(|one| &mut one.step);
        moves
            .chain(failed)
            .chain(children)
            .for_each(|step| *step = moved(*step));
        self.plan = Some(Arc::new(Plan {
            steps,
            version: new.version,
            ..Plan::clone(&old)
        }));
    }
}
