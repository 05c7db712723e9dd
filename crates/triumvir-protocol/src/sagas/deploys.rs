//! What happens to a saga when a worker of another release runs its step. `place.rs` says when one may.

use std::sync::Arc;

use super::place::are_named_alike;
use super::{
    Claimant, Declared, Fit, Goto, Plan, Refusal, Saga, Step, StepKind, Then, Trails, list_of,
};
use crate::Rules;

/// The feature level since which the rules from S36 on apply.
pub const DEPLOY_LEVEL: u32 = 12;

/// The plan of the worker that claims a step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Deployed {
    /// It has this [list](list_of), which the leader expects the saga to have.
    Same(u64),
    /// It has another one. An attempt keeps it only if its fit is [`Fit::Plain`].
    Other(Arc<Plan>),
}

impl Saga {
    /// Returns whether `by` may have the current step, and takes its plan if that is needed.
    pub(super) fn admit(
        &mut self,
        rules: Rules,
        (declared, trails): (&Declared, &Trails),
        by: &mut Claimant,
    ) -> bool {
        let Some((deployed, place)) = by
            .deployed
            .take()
            .zip(self.place().filter(|place| !place.turns))
        else {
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
            Some(Fit::Keeps) => None,
            Some(Fit::Plain) => {
                self.step.has_foreign_marker =
                    self.is_at(StepKind::Local) && !rules.foreign_marker_followed();
                Some(Deployed::Other(theirs))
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

    fn deployed(&self) -> Option<&Deployed> {
        self.attempt.as_ref()?.by.as_ref()?.deployed.as_ref()
    }

    /// The list and the position about which the result of the attempt that is out is evidence. After a failure or a lost run, a local step
    /// may only report the marker of another release.
    pub(crate) fn witnessed(&self) -> Option<(u64, usize)> {
        let name = &self.current()?.name;
        let is_first = self.step.failures == 0 && (self.step.reach == 0 || self.runs_ahead());
        match self
            .deployed()
            .filter(|_| is_first || !self.is_at(StepKind::Local))?
        {
            Deployed::Same(list) => Some((*list, self.path.position()?)),
            Deployed::Other(plan) => Some((
                list_of(&plan.steps),
                plan.steps.iter().position(|step| step.name == *name)?,
            )),
        }
    }

    /// Whether `then` is meant for the sagas of another release.
    pub(crate) fn is_foreign(&self, rules: Rules, then: &Then) -> bool {
        let is_last = self
            .path
            .position()
            .is_some_and(|at| at + 1 == self.steps().len());
        let goto = then
            .goto
            .clone()
            .filter(|goto| is_last && *goto == Goto::End);
        let is_plain = *then
            == Then {
                goto,
                ..Then::default()
            };
        (self.step.has_foreign_marker || matches!(self.deployed(), Some(Deployed::Other(_))))
            && !is_plain
            && !rules.foreign_choice_followed()
    }

    /// Whether an operator's move would be accepted now.
    pub fn is_movable(&self, rules: Rules, declared: &Declared) -> bool {
        self.clone().move_on(rules, declared).is_ok()
    }

    /// An operator lets it go on in the plan that new sagas get, whatever steps that has before the current one.
    pub(crate) fn move_on(&mut self, rules: Rules, declared: &Declared) -> Result<(), Refusal> {
        if self.ended.is_some() {
            return Err(Refusal::Ended);
        }
        let (new, place) = declared
            .winner(rules)
            .zip(self.place().filter(|place| !place.turns))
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
        let front = self.steps().len().saturating_sub(new.steps.len());
        let has_version = self
            .plan
            .as_ref()
            .is_some_and(|own| own.version == new.version);
        if has_version
            && (front == 0 || !self.pinned)
            && are_named_alike(&self.steps()[front..], &new.steps)
        {
            return Ok(());
        }
        if self.attempt.is_some() {
            return Err(Refusal::Undecided);
        }
        let has_same_next =
            are_named_alike(self.steps().get(place.at + 1), new.steps.get(here + 1));
        let task = |step: &Step| step.task(false);
        let following = new.steps[here + 1..].iter().take(self.reached().len());
        let leaves_run =
            !following.map(task).eq(self.reached().iter().map(task)) && !rules.move_leaves_run();
        if place.may_be_marked && self.step.quiet.is_some() && !has_same_next || leaves_run {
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
        self.step.has_foreign_marker = false;
        self.pinned = steps.len() == new.steps.len();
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
