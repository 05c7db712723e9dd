//! What has happened outside the cluster, and the judge of it.

use std::collections::{BTreeMap, BTreeSet};

use triumvir_protocol::sagas::{Plan, Skip, StepKind, Task};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct World {
    /// Each step appends itself at both stores. What the provider does is noted in both lists, too.
    pub(super) lists: [Vec<Task>; 2],
    /// The keys that the provider knows, and whether it has accepted the call.
    pub(super) keys: BTreeMap<u128, bool>,
    /// The inputs of the starts that were accepted, or whose transaction has committed at a store.
    pub(super) inputs: BTreeSet<&'static str>,
    /// The first signal that was accepted.
    pub(super) signal: Option<&'static str>,
    /// Somebody has refused or cancelled, or the time limit has passed.
    pub(super) may_undo: bool,
    /// A cancel or the time limit came before any worker had the pivot.
    pub(super) must_undo: bool,
    /// A worker got a step for which it has no code.
    pub(super) lacks_code: bool,
    /// The second store has rolled a commit back.
    pub(super) is_damaged: bool,
    /// A signal with a wrong name was accepted.
    pub(super) is_misspelt: bool,
    /// How many steps had happened when the saga was terminated.
    pub(super) terminated_at: Option<usize>,
    /// The operator's last skip.
    pub(super) skip: Option<Skip>,
}

impl World {
    pub(super) fn append(&mut self, task: &Task) {
        for list in &mut self.lists {
            list.push(task.clone());
        }
    }

    /// Calls the provider, which answers a known key as before, and refunds only what it has charged. The markers of a local
    /// step are such keys, too. Returns whether it accepts.
    pub(super) fn call(&mut self, key: u128, task: &Task, accepts: bool) -> bool {
        let there = Task {
            undo: false,
            ..task.clone()
        };
        let is_void = task.undo && task.kind == StepKind::Call && self.shows(&there) == 0;
        if accepts && !is_void && !self.keys.contains_key(&key) {
            self.append(task);
        }
        *self.keys.entry(key).or_insert(accepts)
    }

    /// At how many stores `task` is visible.
    pub(super) fn shows(&self, task: &Task) -> usize {
        self.lists.iter().filter(|list| list.contains(task)).count()
    }

    pub(super) fn has_compensated(&self) -> bool {
        self.lists.iter().flatten().any(|task| task.undo)
    }

    /// Each list has some steps in order, and then some of their compensations in reverse. No store is two steps ahead.
    pub(super) fn is_in_order(&self, plan: &Plan) -> bool {
        let [one, other] = &self.lists;
        one.len().abs_diff(other.len()) <= 1
            && one.iter().zip(other).all(|(one, other)| one == other)
            && self
                .lists
                .iter()
                .all(|list| there_and_back(plan, list).starts_with(list))
    }

    pub(super) fn is_done(&self, plan: &Plan) -> bool {
        let steps = plan.steps.iter().filter(|step| step.kind != StepKind::Wait);
        let all: Vec<_> = steps.map(|step| step.task(false)).collect();
        self.lists.iter().all(|list| *list == all)
    }

    pub(super) fn is_undone(&self, plan: &Plan) -> bool {
        let all = there_and_back(plan, &self.lists[0]);
        self.lists.iter().all(|list| *list == all)
    }
}

/// As many steps as `list` has, and all their compensations.
fn there_and_back(plan: &Plan, list: &[Task]) -> Vec<Task> {
    let steps = plan.steps.iter().filter(|step| step.kind != StepKind::Wait);
    let done: Vec<_> = steps
        .take(list.iter().filter(|task| !task.undo).count())
        .collect();
    let back = done.iter().rev().filter(|step| step.undo);
    let there = done.iter().map(|step| step.task(false));
    there.chain(back.map(|step| step.task(true))).collect()
}

/// The step after which there is no way back.
pub(super) fn pivot(plan: &Plan) -> Task {
    let marked = plan.steps.iter().find(|step| step.pivot);
    marked.or(plan.steps.last()).expect("a step").task(false)
}
