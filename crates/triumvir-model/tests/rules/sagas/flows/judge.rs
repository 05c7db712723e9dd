//! What each saga has done outside the cluster, and what must be true of that.

use std::collections::BTreeMap;
use std::sync::Arc;

use stateright::Property;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::*;

use super::model::{ARCHIVE, NAMES, Run, State, name};

pub(super) const PATH: &str =
    "the steps that run are those that were chosen, each with an effect of its own";
pub(super) const REVERSE: &str =
    "a compensation takes back the latest effect that stands, after those of its children";
pub(super) const OUTCOME: &str =
    "an undone saga has left no effect, and a done one has taken none back";
pub(super) const VISITS: &str = "a saga has as many visits as have happened";
pub(super) const TIME: &str = "no step begins before its time";
pub(super) const SIGNALS: &str =
    "each signal that has arrived is taken once, in order, or still queues";
pub(super) const JOIN: &str = "a join says what its children have done";
pub(super) const NEEDLESS: &str = "no saga is stuck without a reason";
pub(super) const SILENT: &str = "a parent that waits in vain for a child to be undone is stuck";
pub(super) const LONG: &str = "a long call keeps its attempt and its progress";
pub(super) const HISTORY: &str = "each ended saga has one history";
const GOES_ON: &str = "a family ends, unless it waits for a signal or an operator";

pub(super) const DONE: &str = "a saga is done";
pub(super) const UNDONE: &str = "a saga is undone by a compensation";
pub(super) const LOOP_UNDONE: &str = "two visits of one step are compensated";
pub(super) const DROPPED: &str = "a saga has forgotten a visit";
pub(super) const STUCK: &str = "a saga is stuck";
pub(super) const QUEUED: &str = "two signals of one name queue";
pub(super) const RECALLED: &str = "a child that has finished is undone";
pub(super) const TOLERATED: &str = "a parent is done although a child is undone";
pub(super) const OUTLIVED: &str = "a call is at work below the horizon";

/// One saga, as the world has seen it. Its effects are numbered from 1, and each is the result of its step.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Life {
    pub(super) is_started: bool,
    pub(super) claims: u128,
    pub(super) effects: usize,
    /// How many steps have said that they are done.
    pub(super) done: usize,
    /// The effects that are not taken back, each with its step.
    standing: Vec<(usize, Arc<str>)>,
    /// What the provider has done under each key.
    pub(super) keys: BTreeMap<u128, usize>,
    /// The step with code that comes next, and its earliest time.
    next: Option<Arc<str>>,
    pub(super) not_before: u64,
    /// Each child, with the effect of the step that has started it.
    children: Vec<(usize, usize)>,
    has_compensated: bool,
    pub(super) has_pivoted: bool,
    pub(super) progress: Option<&'static str>,
    pub(super) beaten: Option<TxnId>,
}

impl Life {
    /// The saga goes on at this position.
    pub(super) fn follow(&mut self, plan: &Plan, position: usize) {
        let mut rest = plan.steps.iter().skip(position);
        self.next = rest
            .find(|step| step.kind != StepKind::Wait)
            .map(|step| step.name.clone());
    }
}

impl State {
    pub(super) fn check(&mut self, property: &'static str, holds: bool) {
        self.wrong = self.wrong.or((!holds).then_some(property));
    }

    /// Whether a saga and its descendants have left nothing, and will do nothing.
    fn is_clean(&self, saga: usize) -> bool {
        let life = &self.lives[saga];
        self.is(saga, SagaState::Undone)
            && life.standing.is_empty()
            && life.children.iter().all(|(child, _)| self.is_clean(*child))
    }

    /// A worker has got an attempt.
    pub(super) fn judge_attempt(&mut self, saga: usize) {
        let (own, life) = (
            self.saga(saga).expect("claimed").clone(),
            self.lives[saga].clone(),
        );
        self.check(LONG, own.step.progress.as_deref() == life.progress);
        if own.path.back {
            return;
        }
        let step = own.current().map(|step| step.name.clone());
        self.check(PATH, life.is_started && step == life.next);
        self.check(TIME, self.now >= life.not_before);
        if let Some((_, found)) = own.results().find(|(step, _)| *step == "join") {
            let result = |(child, _): &(usize, usize)| match &self.lives[*child] {
                _ if self.is_clean(*child) => "0".to_owned(),
                Life {
                    next: None,
                    has_compensated: false,
                    effects,
                    ..
                } => effects.to_string(),
                _ => "open".to_owned(),
            };
            let results: Vec<_> = life.children.iter().map(result).collect();
            self.check(JOIN, found == format!("[{}]", results.join(",")));
        }
    }

    /// The current step or compensation happens, unless the provider knows its key. Returns the number of its effect.
    pub(super) fn take_effect(&mut self, saga: usize) -> usize {
        let own = self.saga(saga).expect("at work").clone();
        let (step, key) = (own.current().expect("a step"), own.key(&name(saga)));
        let life = &mut self.lives[saga];
        if let Some(known) = life.keys.get(&key).filter(|_| step.kind == StepKind::Call) {
            return *known;
        }
        if !own.path.back {
            life.effects += 1;
            life.standing.push((life.effects, step.name.clone()));
            life.keys.insert(key, life.effects);
            life.has_pivoted |= step.pivot;
            return life.effects;
        }
        let result = own.results().find(|(name, _)| *name == &*step.name);
        let meant = match own.undoes_unknown() {
            true => life.keys.get(&own.key_of(&name(saga), false)).copied(),
            false => result.and_then(|(_, value)| value.parse().ok()),
        };
        life.keys.insert(key, 0);
        if meant.is_some() || !own.undoes_unknown() {
            life.has_compensated = true;
            let is_latest = life.standing.pop() == meant.map(|effect| (effect, step.name.clone()));
            let (is_right, children) = (is_latest && !life.has_pivoted, life.children.clone());
            let mut own = children.iter().filter(|(_, effect)| Some(*effect) == meant);
            self.check(
                REVERSE,
                is_right && own.all(|(child, _)| self.is_clean(*child)),
            );
        }
        0
    }

    /// A step has ended with this effect, and has said `then`.
    pub(super) fn note_end(
        &mut self,
        plan: &Plan,
        saga: usize,
        (task, effect): (&Task, usize),
        then: &Then,
    ) {
        let life = &mut self.lives[saga];
        life.progress = None;
        if task.undo {
            return;
        }
        life.done += 1;
        let position = |name: &Arc<str>| plan.steps.iter().position(|step| step.name == *name);
        let next = match &then.goto {
            None => position(&task.step).map(|at| at + 1),
            Some(Goto::Step(step)) => position(step),
            Some(Goto::End) => Some(plan.steps.len()),
        };
        life.follow(plan, next.unwrap_or_default());
        life.not_before = match then.wake {
            Some(Wake::After(time)) => self.now + time,
            Some(Wake::At(time)) => time,
            None => 0,
        };
        let is_right = next.is_some() && effect == life.done;
        for (child, _) in &then.children {
            let child = NAMES
                .iter()
                .position(|one| **one == *child.0)
                .expect("known");
            self.lives[saga].children.push((child, effect));
            self.lives[child].is_started = true;
        }
        self.check(PATH, is_right);
    }

    fn sagas(&self) -> impl Iterator<Item = (usize, &Saga)> {
        (0..NAMES.len()).filter_map(|saga| Some((saga, self.saga(saga)?)))
    }

    fn has_all_visits(&self, (at, saga): (usize, &Saga)) -> bool {
        let done = saga
            .path
            .moves
            .iter()
            .filter(|one| one.kind == MoveKind::Done);
        let coded = done.filter(|one| saga.steps()[one.step].kind != StepKind::Wait);
        let latest: BTreeMap<_, _> = coded
            .map(|one| (one.step, one.repeats as usize + 1))
            .collect();
        latest.values().sum::<usize>() == self.lives[at].done
    }

    fn has_all_signals(&self, saga: &Saga) -> bool {
        let waits = saga
            .path
            .moves
            .iter()
            .filter(|one| saga.steps()[one.step].kind == StepKind::Wait);
        let counts = |one: &&Signal| {
            one.txn
                .is_none_or(|bound| bound.committed && !saga.mailbox.seen.contains(&one.id))
        };
        let queued = saga
            .mailbox
            .inbox
            .iter()
            .filter(counts)
            .map(|one| &*one.value);
        let all = waits.filter_map(|one| one.result.as_deref()).chain(queued);
        let ids: Vec<u64> = all
            .filter_map(|json| json.matches(char::is_numeric).next()?.parse().ok())
            .collect();
        match &saga.plan {
            Some(plan) if plan.queues("add") => ids == self.sent,
            Some(plan) if plan.wait("add").is_some() => {
                (1..ids.len()).all(|at| !ids[..at].contains(&ids[at]))
            }
            _ => true,
        }
    }
}

pub(super) fn always() -> Vec<Property<Run>> {
    let always = Property::<Run>::always;
    vec![
        always(PATH, |_, state| state.wrong != Some(PATH)),
        always(REVERSE, |_, state| state.wrong != Some(REVERSE)),
        always(TIME, |_, state| state.wrong != Some(TIME)),
        always(JOIN, |_, state| state.wrong != Some(JOIN)),
        always(LONG, |_, state| state.wrong != Some(LONG)),
        always(OUTCOME, |_, state| {
            state.sagas().all(|(at, saga)| match saga.state() {
                SagaState::Undone => state.is_clean(at),
                SagaState::Done => {
                    !state.lives[at].has_compensated && state.lives[at].next.is_none()
                }
                _ => true,
            })
        }),
        always(VISITS, |_, state| {
            state.sagas().all(|one| state.has_all_visits(one))
        }),
        always(SIGNALS, |_, state| {
            state.wrong != Some(SIGNALS)
                && state.saga(0).is_none_or(|saga| state.has_all_signals(saga))
        }),
        always(NEEDLESS, |_, state| {
            let has_lost_child = state.lives[1..].iter().any(|life| life.has_pivoted);
            state.is_excused
                || has_lost_child
                || state.sagas().all(|(_, saga)| saga.stuck.is_none())
        }),
        always(SILENT, |run, state| {
            let runs_on = |(at, saga): (usize, &Saga)| {
                let is_recalled = saga
                    .family
                    .parent
                    .as_ref()
                    .is_some_and(|one| one.wish == Wish::Undo);
                is_recalled && saga.ended.is_none() && state.lives[at].has_pivoted
            };
            state.is(0, SagaState::Stuck)
                || !state.sagas().any(runs_on)
                || !run.course(state).is_empty()
        }),
        always(HISTORY, |run, state| {
            let histories = state
                .log
                .sagas()
                .all()
                .keys()
                .filter(|name| name.kind() == ARCHIVE);
            let has_ended = state.saga(0).is_some_and(|saga| saga.ended.is_some());
            histories.count() == usize::from(has_ended && run.plans[0].history.is_some())
        }),
        always(GOES_ON, |run, state| {
            let waits = |saga: &Saga| {
                saga.stuck.is_some()
                    || saga
                        .current()
                        .is_some_and(|step| step.kind == StepKind::Wait && !step.joins)
            };
            !run.course(state).is_empty()
                || state.sagas().all(|(_, saga)| saga.ended.is_some())
                || state
                    .sagas()
                    .any(|(_, saga)| saga.ended.is_none() && waits(saga))
        }),
    ]
}

pub(super) fn sometimes() -> Vec<Property<Run>> {
    let sometimes = Property::<Run>::sometimes;
    vec![
        sometimes(DONE, |_, state| state.is(0, SagaState::Done)),
        sometimes(UNDONE, |_, state| {
            state.is_clean(0) && state.lives[0].has_compensated
        }),
        sometimes(LOOP_UNDONE, |_, state| {
            let mut moves = state.saga(0).into_iter().flat_map(|saga| &saga.path.moves);
            state.is_clean(0) && moves.any(|one| one.kind == MoveKind::Undone && one.repeats > 0)
        }),
        sometimes(DROPPED, |_, state| {
            state
                .saga(0)
                .is_some_and(|saga| saga.path.moves.len() < state.lives[0].done)
        }),
        sometimes(STUCK, |_, state| state.is(0, SagaState::Stuck)),
        sometimes(QUEUED, |_, state| {
            let inbox = state
                .saga(0)
                .into_iter()
                .flat_map(|saga| &saga.mailbox.inbox);
            inbox
                .filter(|one| *one.name == *"add" && one.txn.is_none())
                .count()
                > 1
        }),
        sometimes(RECALLED, |_, state| {
            state.lives[1].next.is_none() && state.is_clean(1)
        }),
        sometimes(TOLERATED, |_, state| {
            state.is(0, SagaState::Done) && state.is_clean(1)
        }),
        sometimes(OUTLIVED, |_, state| {
            state
                .log
                .sagas()
                .attempts()
                .keys()
                .any(|txn| state.log.horizon().covers(*txn))
        }),
    ]
}
