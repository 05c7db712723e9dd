//! The plans that workers have declared for one kind of sagas, and which of them new sagas may get.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Plan, Step, StepKind};
use crate::Rules;

/// Each plan, and whether it is kept although it has no version. The leader withdraws those that no longer count.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Declared(pub BTreeMap<Arc<Plan>, bool>);

impl Declared {
    /// A declared plan because of which new sagas must not get `plan`.
    pub fn objection(&self, rules: Rules, plan: &Plan) -> Option<&Arc<Plan>> {
        self.0.keys().find(|other| {
            other.version > plan.version && !rules.lower_version_wins()
                || other.version == plan.version
                    && plan.skips(other).is_some()
                    && !rules.shorter_plan_wins()
        })
    }

    /// What a saga keeps of `plan`. Services that share a version share the time limit.
    pub(super) fn complete(&self, plan: &Arc<Plan>) -> Arc<Plan> {
        let shares = |other: &&Arc<Plan>| plan.version > 0 && other.version == plan.version;
        let limits = self.0.keys().filter(shares);
        let within = plan
            .within
            .or_else(|| limits.filter_map(|other| other.within).min());
        if within == plan.within && plan.retired.is_empty() {
            return plan.clone();
        }
        Arc::new(Plan {
            steps: plan.steps.clone(),
            within,
            version: plan.version,
            retired: Vec::new(),
        })
    }

    /// `step` as a worker has it that can compensate it.
    pub(super) fn compensated(&self, step: &Step) -> Option<&Step> {
        let mut named = self.0.keys().filter_map(|plan| plan.step(&step.name));
        named.find(|own| own.undo && [own.kind, StepKind::Elsewhere].contains(&step.kind))
    }
}
