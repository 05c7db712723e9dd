//! The steps of a saga. Workers supply the plan, and a saga keeps the one that it gets.

use std::sync::Arc;

/// What a saga does.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Plan {
    /// In order, with distinct names.
    pub steps: Vec<Step>,
    /// The saga is undone if it has not passed its pivot so long after its start.
    pub within: Option<u64>,
    /// 0 if it has none.
    pub version: u32,
    /// Steps that the worker still has, but that new sagas do not get. A saga's own plan has none.
    pub retired: Vec<Step>,
    /// The kind of the saga that its end starts.
    pub history: Option<Arc<str>>,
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
    /// The signals that queue for a wait. Without any, it takes one signal with its own name.
    pub signals: Vec<Arc<str>>,
    /// The wait is for children.
    pub joins: bool,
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
    /// An ordinary commit in one database, with a marker that makes it happen once.
    Local,
    /// Another worker says what it is, when the saga reaches it.
    Elsewhere,
}

impl StepKind {
    /// Whether an attempt can have had its effect although its id is aborted.
    pub fn acts_alone(self) -> bool {
        matches!(self, Self::Call | Self::Local)
    }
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
            signals: Vec::new(),
            joins: false,
        }
    }

    /// Whether it is a wait for one signal with its own name, or may turn out to be one.
    pub(super) fn is_plain_wait(&self) -> bool {
        matches!(self.kind, StepKind::Wait | StepKind::Elsewhere)
            && self.signals.is_empty()
            && !self.joins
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
    /// The position of the step with this name, if that is a plain wait or may turn out to be one.
    pub fn wait(&self, name: &str) -> Option<usize> {
        let is_it = |step: &Step| step.is_plain_wait() && *step.name == *name;
        self.steps.iter().position(is_it)
    }

    /// Whether signals with this name queue.
    #[doc(hidden)]
    pub fn queues(&self, name: &str) -> bool {
        let mut listed = self.steps.iter().flat_map(|step| &step.signals);
        listed.any(|one| **one == *name)
    }

    /// The step with this name, even if it is retired.
    pub fn step(&self, name: &str) -> Option<&Step> {
        let mut all = self.steps.iter().chain(&self.retired);
        all.find(|step| *step.name == *name)
    }

    /// The names of the steps whose code it has.
    fn coded(&self) -> impl Iterator<Item = &Arc<str>> {
        let all = self.steps.iter().chain(&self.retired);
        all.filter(|step| !matches!(step.kind, StepKind::Wait | StepKind::Elsewhere))
            .map(|step| &step.name)
    }

    fn elsewhere(&self) -> impl Iterator<Item = &Arc<str>> {
        let steps = self.steps.iter();
        steps
            .filter(|step| step.kind == StepKind::Elsewhere)
            .map(|step| &step.name)
    }

    /// Whether it leaves steps to another service.
    #[doc(hidden)]
    pub fn is_shared(&self) -> bool {
        self.elsewhere().next().is_some()
    }

    /// Whether two services share a saga with these plans. If not, one plan is a change of the other.
    pub fn is_of_other_service(&self, other: &Self) -> bool {
        let runs = |plan: &Self, name: &Arc<str>| plan.coded().any(|own| own == name);
        let leaves = |from: &Self, to: &Self| from.elsewhere().any(|name| runs(to, name));
        if self.coded().any(|name| runs(other, name)) {
            return leaves(self, other) && leaves(other, self);
        }
        self.elsewhere().chain(other.elsewhere()).next().is_some()
            && self.coded().chain(other.coded()).next().is_some()
    }
}
