//! The plans that workers have declared for one kind of sagas, and which of them new sagas may get.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Plan, Step, StepKind, list_of};
use crate::Rules;

/// Each plan, and whether it is kept although it has no version. The leader withdraws those that no longer count.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Declared(pub BTreeMap<Arc<Plan>, bool>);

impl Declared {
    fn plans(&self) -> impl Iterator<Item = &Plan> {
        self.0.keys().map(Arc::as_ref)
    }

    /// A declared plan because of which new sagas must not get `plan`. Unless it has a higher version, also the step that
    /// they would skip.
    pub fn objection(&self, rules: Rules, plan: &Plan) -> Option<(&Plan, Option<&Step>)> {
        self.plans().find_map(|other| {
            let step = match other.version.cmp(&plan.version) {
                Ordering::Greater => return (!rules.lower_version_wins()).then_some((other, None)),
                Ordering::Equal if rules.shorter_plan_wins() => None,
                Ordering::Equal if rules.deploys && self.are_rivals(plan, other) => None,
                Ordering::Equal => self.skipped(plan, other),
                Ordering::Less if rules.other_service_ignored() => None,
                Ordering::Less => self.taken_from(other, plan),
            };
            Some((other, Some(step?)))
        })
    }

    /// Whether two plans are releases of one program, of which neither has all steps of the other. Both get new sagas.
    fn are_rivals(&self, plan: &Plan, other: &Plan) -> bool {
        !plan.is_shared()
            && !other.is_shared()
            && plan
                .steps
                .iter()
                .any(|step| other.step(&step.name).is_some())
            && self.skipped(other, plan).is_some()
    }

    /// What new sagas get, if that is one list of steps.
    pub(super) fn winner(&self, rules: Rules) -> Option<Arc<Plan>> {
        let wins = |plan: &&Plan| !plan.steps.is_empty() && self.objection(rules, plan).is_none();
        let mut all = self
            .plans()
            .filter(wins)
            .map(|plan| self.complete(rules, plan));
        let first = all.next()?;
        all.all(|other| list_of(&other.steps) == list_of(&first.steps))
            .then_some(first)
    }

    /// The steps of `plan` that a saga gets: not those that another service has retired.
    #[doc(hidden)]
    pub fn listed<'a>(&'a self, rules: Rules, plan: &'a Plan) -> impl Iterator<Item = &'a Step> {
        let returns = rules.retired_step_returns();
        plan.steps.iter().filter(move |step| {
            step.kind != StepKind::Elsewhere || !self.is_retired(&step.name) || returns
        })
    }

    /// Whether another service decides about the step `name`, and `plan` has not learnt that it was added or retired.
    pub(super) fn is_beyond(&self, plan: &Plan, name: &str) -> bool {
        let runs = |plan: &Plan| {
            plan.step(name)
                .is_some_and(|step| step.kind != StepKind::Elsewhere)
        };
        (plan.step(name).is_none() || !runs(plan) && self.is_retired(name))
            && self
                .plans()
                .any(|other| runs(other) && other.is_of_other_service(plan))
    }

    /// Whether `step` has a compensation, in its saga's plan or in a later one.
    #[doc(hidden)]
    pub fn has_undo(&self, rules: Rules, step: &Step) -> bool {
        step.undo || self.compensated(rules, step).is_some()
    }

    /// The first step of `other` that is not retired, and that `plan` does not have in the same order.
    pub fn skipped<'a>(&self, plan: &Plan, other: &'a Plan) -> Option<&'a Step> {
        let mut own = plan.steps.iter();
        other.steps.iter().find(|step| {
            let is_it = |one: &Step| one.name == step.name;
            match plan.step(&step.name) {
                None => !self.is_retired(&step.name),
                Some(_) => !plan.retired.iter().any(is_it) && !own.any(is_it),
            }
        })
    }

    /// A step that `plan` lacks, and may not remove, because it belongs to the service of `other`.
    fn taken_from<'a>(&self, other: &'a Plan, plan: &Plan) -> Option<&'a Step> {
        let mut own = other
            .steps
            .iter()
            .filter(|step| step.kind != StepKind::Elsewhere);
        own.find(|step| plan.step(&step.name).is_none() && !self.is_retired(&step.name))
            .filter(|_| self.speaks_beside(other, plan))
    }

    /// Whether a service has retired its step `name`, and no higher version runs it again.
    fn is_retired(&self, name: &str) -> bool {
        let version = |steps: fn(&Plan) -> &[Step]| {
            let is_it = |step: &Step| *step.name == *name && step.kind != StepKind::Elsewhere;
            let owners = self.plans().filter(|plan| steps(plan).iter().any(is_it));
            owners.map(|plan| plan.version).max()
        };
        version(|plan| &plan.retired).is_some_and(|last| Some(last) >= version(|plan| &plan.steps))
    }

    /// Whether the service of `plan` has declared a higher version.
    pub fn is_outdated(&self, plan: &Plan) -> bool {
        self.plans()
            .any(|other| other.version > plan.version && !other.is_of_other_service(plan))
    }

    /// Whether `other` is the current plan of another service than that of `plan`.
    fn speaks_beside(&self, other: &Plan, plan: &Plan) -> bool {
        other.is_of_other_service(plan) && !self.is_outdated(other)
    }

    /// What a saga keeps of `plan`. Each service decides about its own steps, and each can set the time limit.
    pub(super) fn complete(&self, rules: Rules, plan: &Plan) -> Arc<Plan> {
        let limits = self.plans().filter_map(|other| {
            let counts = other.version == plan.version || !rules.limit_of_one_version();
            other
                .within
                .filter(|_| counts && self.speaks_beside(other, plan))
        });
        // Signals can come long before another service says what its wait is.
        let with_signals = |step: &Step| {
            let current = self.plans().filter(|other| !self.is_outdated(other));
            let mut named = current.filter_map(|other| other.step(&step.name));
            let wait = (step.kind == StepKind::Elsewhere)
                .then(|| named.find(|own| own.kind == StepKind::Wait));
            Step {
                signals: wait.flatten().unwrap_or(step).signals.clone(),
                ..step.clone()
            }
        };
        Arc::new(Plan {
            steps: self.listed(rules, plan).map(with_signals).collect(),
            history: plan.history.clone(),
            within: limits.chain(plan.within).min(),
            version: plan.version,
            retired: Vec::new(),
        })
    }

    /// `step` as a worker has it that can compensate it. The highest version that runs the step decides.
    pub fn compensated(&self, rules: Rules, step: &Step) -> Option<&Step> {
        let fits = |own: &&Step| {
            own.kind != StepKind::Elsewhere && [own.kind, StepKind::Elsewhere].contains(&step.kind)
        };
        let named = self
            .plans()
            .filter_map(|plan| Some((plan.version, plan.step(&step.name).filter(fits)?)));
        let counted = named.filter(|(_, own)| own.undo || !rules.outdated_undo_counts());
        let (_, own) = counted.max_by_key(|(version, own)| (*version, own.undo))?;
        own.undo.then_some(own)
    }

    /// The waits of the current plans, with each signal that they list.
    pub(super) fn signals(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>)> {
        self.plans().flat_map(move |plan| {
            let steps = plan.steps.iter().chain(&plan.retired);
            let listed =
                steps.flat_map(|step| step.signals.iter().map(|signal| (&step.name, signal)));
            listed.filter(move |_| !self.is_outdated(plan))
        })
    }

    /// Whether one of those waits lists this signal.
    pub(crate) fn queues(&self, signal: &str) -> bool {
        self.signals().any(|(_, listed)| **listed == *signal)
    }

    /// The kind to which the current plan of some service sends the history.
    pub(super) fn history(&self) -> Option<&Arc<str>> {
        self.plans()
            .find_map(|plan| plan.history.as_ref().filter(|_| !self.is_outdated(plan)))
    }

    /// The names of the steps that the current plan of some service marks as its pivot.
    pub(super) fn pivots(&self) -> impl Iterator<Item = &Arc<str>> {
        let marked = self.plans().flat_map(move |plan| {
            let steps = plan.steps.iter().chain(&plan.retired);
            steps.filter(move |step| step.pivot && !self.is_outdated(plan))
        });
        marked.map(|step| &step.name)
    }
}
