//! What a parent and its children know of each other. `decisions/saga_family.rs` carries it between them.

use std::sync::Arc;

use super::released::LATE_CHILD;
use super::{DATA_MAX, NO_VALUE, Refusal, Saga, SagaName, SagaState, Step, Stuck};
use crate::{Record, Rules};

/// How many children a saga keeps. After a pivot, it drops those that have ended and that no join needs.
pub const CHILDREN_MAX: usize = 1000;
/// How many ancestors a saga may have.
const DEPTH_MAX: u32 = 8;

/// How many bytes the results of the children of one join may have.
fn joined_max(rules: Rules) -> usize {
    if rules.deploys { 256 << 10 } else { DATA_MAX }
}

/// What a child knows of its parent.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Parent {
    /// Its name.
    pub name: SagaName,
    /// How many ancestors the child has.
    pub depth: u32,
    /// What it has last told the child.
    pub wish: Wish,
}

/// What a parent wants of a child.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Wish {
    /// The child must not end as done, because the parent may still be undone.
    Hold,
    /// The child is on its own.
    Free,
    /// The child is to be undone.
    Undo,
}

/// What a parent knows of a child.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Child {
    /// Its name.
    pub name: SagaName,
    /// The position of the step that has started it.
    pub step: usize,
    /// How many visits of that step came before.
    pub repeats: u32,
    /// Where it is.
    pub state: ChildState,
    /// Its result, or why it was undone, until a join has taken that. A result that does not fit is left out.
    pub value: Option<Arc<str>>,
    /// A join has waited for it.
    pub joined: bool,
    /// The parent wants it undone.
    pub recalled: bool,
    /// What it was last told.
    pub told: Wish,
}

/// Where a child is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ChildState {
    /// It has steps or compensations before it.
    Running,
    /// It was to be undone, but has passed a pivot, and runs on.
    PastPivot,
    /// It has done its last step, and can still be undone.
    Finished,
    /// It has ended as done.
    Done,
    /// It has ended as undone.
    Undone,
    /// An operator has ended it.
    Terminated,
}

/// What a child tells its parent: its state, and its result or why it was undone.
pub(crate) type Report = (ChildState, Option<Arc<str>>);

/// How a wait ends.
pub(super) enum Waited {
    NotYet,
    Result(Arc<str>),
    Refused(String),
    Stuck(Stuck),
}

impl Child {
    fn is_open(&self) -> bool {
        matches!(
            self.state,
            ChildState::Running | ChildState::PastPivot | ChildState::Finished
        )
    }
}

/// A saga's parent and children.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Family {
    /// The saga that has started it as a child.
    pub parent: Option<Parent>,
    /// In the order of their starts.
    pub children: Vec<Child>,
}

impl Family {
    pub(super) fn wish(&self) -> Wish {
        self.parent.as_ref().map_or(Wish::Free, |one| one.wish)
    }

    pub(super) fn is_recalled(&self) -> bool {
        self.wish() == Wish::Undo
    }

    pub(super) fn children_bytes(&self) -> usize {
        let bytes = |one: &Child| one.name.0.len() + one.value.as_deref().map_or(0, str::len);
        self.children.iter().map(bytes).sum()
    }

    /// Whether the current join has run out, and waits for the late children to be undone.
    pub(super) fn has_recalled_late_ones(&self) -> bool {
        self.children.iter().any(|one| one.recalled && !one.joined)
    }

    /// Looks at the children for which `join` waits.
    pub(super) fn join(&mut self, rules: Rules, join: &Step, has_run_out: bool) -> Waited {
        let (mut results, mut waits, mut is_late) = (Vec::new(), false, false);
        let mut runs_on = None;
        for child in self.children.iter_mut().filter(|one| !one.joined) {
            let name = &child.name;
            match (child.state, &join.otherwise) {
                (ChildState::Terminated, _) => {
                    return Waited::Stuck(Stuck::GivenUp(
                        format!("its child {name} was terminated").into(),
                    ));
                }
                (ChildState::Undone, None) => {
                    let why = child.value.as_deref().unwrap_or_default();
                    let why = format!("its child {name} was undone: {why}");
                    return Waited::Refused(Record::cut(&why).into());
                }
                (ChildState::Undone, otherwise) => results.push(otherwise.clone()),
                (ChildState::Running, _) if rules.join_early() => {}
                (ChildState::Running, None) => (waits, is_late) = (true, has_run_out),
                (ChildState::Running, Some(_)) if has_run_out && rules.late_child_runs_on() => {
                    results.push(join.otherwise.clone());
                }
                (ChildState::Running, Some(_)) => {
                    (waits, child.recalled) = (true, child.recalled || has_run_out);
                }
                (ChildState::PastPivot, _) if rules.pivot_unreported() => waits = true,
                (ChildState::PastPivot, _) => runs_on = Some(name.clone()),
                (ChildState::Finished, _) if child.recalled => waits = true,
                (ChildState::Finished | ChildState::Done, _) => results.push(child.value.clone()),
            }
        }
        match (runs_on, results.into_iter().collect::<Option<Vec<_>>>()) {
            _ if is_late => Waited::Refused(format!("{} did not end in time", join.name)),
            _ if waits => Waited::NotYet,
            (Some(name), _) => Waited::Stuck(Stuck::LateChild(
                format!("its child {name} {LATE_CHILD}").into(),
            )),
            (None, Some(results)) => Waited::Result(format!("[{}]", results.join(",")).into()),
            (None, None) => Waited::Stuck(Stuck::GivenUp(
                format!(
                    "the results of its children have more than {} KiB",
                    joined_max(rules) >> 10
                )
                .into(),
            )),
        }
    }
}

impl Saga {
    /// Whether nothing will undo it any more, not even its parent.
    pub(super) fn is_final(&self) -> bool {
        self.is_past_marked_pivot() || self.is_through() && self.family.wish() == Wish::Free
    }

    /// Whether it may end, now that it has no step left.
    pub(super) fn may_end(&self, rules: Rules) -> bool {
        (self.path.back || self.is_final() || rules.child_ends_early())
            && self.untold().next().is_none()
    }

    /// What it would tell its parent, if it has one.
    pub(crate) fn report(&self) -> Option<Report> {
        self.family.parent.as_ref()?;
        let last = self
            .path
            .visits()
            .next_back()
            .and_then(|one| one.result.clone());
        let result = Some(last.unwrap_or_else(|| NO_VALUE.into()));
        Some(match self.state() {
            SagaState::Done => (ChildState::Done, result),
            SagaState::Undone => (ChildState::Undone, self.cause.clone()),
            SagaState::Terminated => (ChildState::Terminated, None),
            SagaState::Waiting | SagaState::Stuck if self.is_through() => {
                (ChildState::Finished, result)
            }
            _ if self.family.is_recalled() && self.is_past_marked_pivot() => {
                (ChildState::PastPivot, None)
            }
            _ => (ChildState::Running, None),
        })
    }

    /// Its parent has a new wish.
    pub(crate) fn hear_parent(&mut self, wish: Wish) {
        if let Some(parent) = &mut self.family.parent {
            parent.wish = wish;
            if wish == Wish::Undo {
                let why = format!("its parent {} has undone it", parent.name);
                self.cause.get_or_insert_with(|| why.into());
            }
        }
    }

    /// The child at this place in `children` reports.
    pub(crate) fn hear_child(&mut self, rules: Rules, at: usize, (state, value): Report) {
        self.family.children[at].value = None;
        if matches!(self.stuck, Some(Stuck::LateChild(_))) {
            (self.stuck, self.step.given_up) = (None, None);
        }
        let is_wanted = !self.family.children[at].joined && self.has_join() && self.ended.is_none();
        let fits = |value: &Arc<str>| {
            let results = self
                .family
                .children
                .iter()
                .filter(|one| one.state != ChildState::Undone);
            let bytes = results.filter_map(|one| one.value.as_deref()).map(str::len);
            state == ChildState::Undone || bytes.sum::<usize>() + value.len() <= joined_max(rules)
        };
        let value = value.filter(|value| is_wanted && fits(value));
        (
            self.family.children[at].state,
            self.family.children[at].value,
        ) = (state, value);
    }

    /// The places of the children that do not know its wish yet.
    pub(crate) fn untold(&self) -> impl Iterator<Item = (usize, Wish)> {
        let lets_go = !self.family.children.is_empty() && (self.terminated || self.is_final());
        let all = self.family.children.iter().enumerate();
        all.filter_map(move |(at, child)| {
            let wish = match (child.recalled, lets_go) {
                (true, _) => Wish::Undo,
                (false, true) => Wish::Free,
                (false, false) => Wish::Hold,
            };
            (child.is_open() && child.told != wish).then_some((at, wish))
        })
    }

    /// A step elsewhere may turn out to be one.
    fn has_join(&self) -> bool {
        let may_join = |step: &Step| step.joins || step.kind == super::StepKind::Elsewhere;
        self.steps().iter().any(may_join)
    }

    /// Which children it keeps when it starts more.
    fn keeps(&self) -> impl Fn(&Child) -> bool + use<> {
        let (keeps_all, has_join) = (!self.is_past_marked_pivot(), self.has_join());
        move |child| keeps_all || child.is_open() || has_join && !child.joined
    }

    /// What `count` more children would know of it.
    pub(crate) fn as_parent(&self, name: &SagaName, count: usize) -> Result<Parent, Refusal> {
        let depth = self.family.parent.as_ref().map_or(0, |one| one.depth) + 1;
        let keeps = self.keeps();
        let kept = self.family.children.iter().filter(|one| keeps(one)).count();
        if depth > DEPTH_MAX || kept + count > CHILDREN_MAX {
            return Err(Refusal::TooManyChildren);
        }
        let (name, wish) = (name.clone(), Wish::Hold);
        Ok(Parent { name, depth, wish })
    }

    /// This visit has started these children.
    pub(super) fn adopt(&mut self, step: usize, repeats: u32, new: &[(SagaName, Arc<str>)]) {
        if self.steps().get(step).is_some_and(|step| step.joins) {
            for child in &mut self.family.children {
                (child.joined, child.value) = (true, None);
            }
        }
        if !new.is_empty() {
            let keeps = self.keeps();
            self.family.children.retain(keeps);
        }
        self.family
            .children
            .extend(new.iter().map(|(name, _)| Child {
                name: name.clone(),
                step,
                repeats,
                state: ChildState::Running,
                value: None,
                joined: false,
                recalled: false,
                told: Wish::Hold,
            }));
    }

    /// Tells the children that the visit which is compensated next has started, and that are not undone.
    fn owes(&self) -> impl Fn(&Child) -> bool + use<> {
        let visit = self.path.undoing().map(|one| (one.step, one.repeats));
        move |child| Some((child.step, child.repeats)) == visit && child.state != ChildState::Undone
    }

    /// Whether its next compensation must wait for children.
    pub(super) fn awaits_children(&self) -> bool {
        !self.family.children.is_empty() && self.family.children.iter().any(self.owes())
    }

    /// Asks those children to undo themselves. It is stuck when only such are left that cannot.
    pub(super) fn recall_children(&mut self, rules: Rules) {
        let (owes, mut waits, mut lost) = (self.owes(), false, None);
        for child in self.family.children.iter_mut().filter(|one| owes(one)) {
            child.recalled = true;
            match child.state {
                _ if rules.children_not_undone() => child.state = ChildState::Undone,
                ChildState::Running | ChildState::Finished => waits = true,
                ChildState::PastPivot if rules.pivot_unreported() => waits = true,
                _ if rules.lost_child_ignored() => child.state = ChildState::Undone,
                ChildState::Terminated => lost = Some((&child.name, "it was terminated")),
                _ => lost = Some((&child.name, "it has passed its pivot")),
            }
        }
        if let Some((name, why)) = lost.filter(|_| !waits) {
            self.stuck = Some(Stuck::Damaged(
                format!("its child {name} cannot be undone: {why}").into(),
            ));
        }
    }
}
