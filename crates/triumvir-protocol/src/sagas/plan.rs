//! The steps of a saga. Workers supply the plan, and a saga keeps the first one that it gets.

use std::sync::Arc;

/// What a saga does.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Plan {
    /// In order, with distinct names.
    pub steps: Vec<Step>,
    /// The saga is undone if it has not passed its pivot so long after its start.
    pub within: Option<u64>,
}

/// One step of a plan.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Step {
    /// Workers find their code by this name, and signals their wait.
    pub name: Arc<str>,
    /// What it is. Its compensation is of the same kind.
    pub kind: StepKind,
    /// Whether it has a compensation. A wait has none.
    pub undo: bool,
    /// Once it is done, the saga is never undone.
    pub pivot: bool,
    /// How long a wait lasts at most.
    pub within: Option<u64>,
    /// The result of a wait that runs out. Without one, that is a refusal.
    pub otherwise: Option<Arc<str>>,
}

/// What a step is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum StepKind {
    /// A transaction: exactly once.
    Step,
    /// A call of an ordinary API: at least once, with one key.
    Call,
    /// A wait for a signal or a time.
    Wait,
}

/// A piece of a worker's code.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Task {
    /// The step's name.
    pub step: Arc<str>,
    /// Code for a call must not get a saga that takes it for a transaction.
    pub kind: StepKind,
    /// Whether it is the compensation.
    pub undo: bool,
}

impl Step {
    /// A step without a compensation and without options.
    pub fn new(name: &str, kind: StepKind) -> Self {
        Self {
            name: name.into(),
            kind,
            undo: false,
            pivot: false,
            within: None,
            otherwise: None,
        }
    }

    /// The code of this step, or of its compensation.
    pub fn task(&self, undo: bool) -> Task {
        Task {
            step: self.name.clone(),
            kind: self.kind,
            undo,
        }
    }
}

impl Plan {
    /// The position of the wait with this name.
    pub fn wait(&self, name: &str) -> Option<usize> {
        let is_it = |step: &Step| step.kind == StepKind::Wait && *step.name == *name;
        self.steps.iter().position(is_it)
    }
}
