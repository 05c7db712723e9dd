//! What must be true of the world, and what a run must reach so that this means something.

use stateright::{Model as _, Property};
use triumvir_protocol::sagas::{MoveKind, Saga, SagaState};
use triumvir_protocol::{AbortReason, Record};

use super::clients::WAIT;
use super::run::{DAY, Run, Slow};
use super::state::{Client, State, Txn, id};
use super::world::pivot;

pub(super) const ORDER: &str = "steps happen once and in order, compensations in reverse";
pub(super) const OUTCOME: &str = "the stores agree with the saga's outcome";
pub(super) const CAUSE: &str = "a saga is undone if and only if it has a cause";
pub(super) const PIVOT: &str = "nothing is compensated after the pivot";
pub(super) const START: &str = "a saga runs if and only if it was started, with that input";
pub(super) const SIGNAL: &str = "a wait returns the first signal";
pub(super) const CODE: &str = "a worker has the code for its attempt";
pub(super) const GOES_ON: &str = "an open saga can go on";
pub(super) const ATTEMPTS: &str = "a disturbance costs one attempt at most";
pub(super) const HEARD: &str = "a signal that was accepted does not vanish";
pub(super) const STOPS: &str = "no transaction commits after its saga is terminated";

pub(super) const DONE: &str = "a saga is done";
pub(super) const UNDONE: &str = "a saga is undone by a compensation";
pub(super) const RIVALS: &str = "two workers have the same step";
pub(super) const NO_RESULT: &str = "PreCommit comes without a Result";
pub(super) const FENCED: &str = "an attempt aborts after its PreCommit";
pub(super) const EXPIRED: &str = "the horizon passes an attempt that commits";
pub(super) const OWED: &str = "a saga waits for an outside resource";
pub(super) const RECALLED: &str = "a call is retried after it had its effect";
pub(super) const EARLY: &str = "a signal comes before the first step";
pub(super) const SKIPPED: &str = "a saga ends after a skip";
pub(super) const DAMAGED: &str = "a saga is stuck after a heuristic outcome";
pub(super) const REPLACED: &str = "a start takes the place of an undecided one";
pub(super) const GIVEN_UP: &str = "a call that was given up had its effect, and is compensated";
pub(super) const CLOSED: &str = "a local step is closed while a paused worker has it";
pub(super) const TERMINATED: &str = "a saga is terminated while a worker has its step";

impl State {
    fn is(&self, state: SagaState) -> bool {
        self.saga().map(Saga::state) == Some(state)
    }

    fn has_ended(&self) -> bool {
        self.saga().is_some_and(|saga| saga.ended.is_some())
    }

    fn held(&self) -> impl Iterator<Item = &Txn> {
        self.txns.iter().filter(|txn| txn.client != Client::Gone)
    }
}

pub(super) fn always() -> Vec<Property<Run>> {
    let always = Property::<Run>::always;
    vec![
        always(ORDER, |run, state| state.world.is_in_order(&run.plan)),
        always(OUTCOME, |run, state| match state.saga().map(Saga::state) {
            Some(SagaState::Done) => state.world.is_done(&run.plan),
            Some(SagaState::Undone) => state.world.is_undone(&run.plan),
            _ => true,
        }),
        always(CAUSE, |run, state| {
            let world = &state.world;
            let has_run_out =
                run.plan.wait(WAIT).is_some() && state.now >= DAY && world.signal.is_none();
            let most = run.by.as_ref().and_then(|by| by.policy.attempts);
            let mut tasks = state.txns.iter().filter_map(Txn::task);
            let is_spent =
                most.is_some_and(|most| tasks.any(|task| state.attempts(task) >= most as usize));
            match state.is(SagaState::Undone) || world.has_compensated() {
                true => world.may_undo || has_run_out || is_spent,
                false => !(world.must_undo && state.is(SagaState::Done)),
            }
        }),
        always(PIVOT, |run, state| {
            !state.world.has_compensated() || state.world.shows(&pivot(&run.plan)) == 0
        }),
        always(START, |_, state| {
            let (inputs, own) = (&state.world.inputs, state.saga().map(|saga| &*saga.input));
            let has_run = state.txns.iter().any(|txn| txn.task().is_some());
            inputs.iter().all(|input| own == Some(input)) && !(has_run && inputs.is_empty())
        }),
        always(SIGNAL, |_, state| {
            let mut results = state.saga().into_iter().flat_map(Saga::results);
            results.all(|(step, value)| step != WAIT || Some(value) == state.world.signal)
        }),
        always(HEARD, |_, state| {
            !state.world.is_misspelt
                || state
                    .saga()
                    .is_some_and(|saga| saga.signal("aproved").is_some())
        }),
        always(STOPS, |_, state| {
            let world = &state.world;
            world
                .terminated_at
                .is_none_or(|steps| world.lists.iter().all(|list| list.len() == steps))
        }),
        always(CODE, |_, state| !state.world.lacks_code),
        always(GOES_ON, |run, state| {
            let changes = |event| run.next_state(state, event).is_some();
            state.saga().is_none()
                || state.has_ended()
                || run.course(state).into_iter().any(changes)
        }),
        always(ATTEMPTS, |run, state| {
            let wasted = match run.slow {
                Some(Slow::Worker) => 1,
                Some(Slow::Renewal) => 2,
                _ => 0,
            };
            let max = 1 + state.disturbances + wasted;
            state
                .txns
                .last()
                .and_then(Txn::task)
                .is_none_or(|task| state.attempts(task) <= max)
        }),
    ]
}

pub(super) fn sometimes() -> Vec<Property<Run>> {
    let sometimes = Property::<Run>::sometimes;
    vec![
        sometimes(DONE, |_, state| state.is(SagaState::Done)),
        sometimes(UNDONE, |_, state| {
            state.is(SagaState::Undone) && state.world.has_compensated()
        }),
        sometimes(RIVALS, |_, state| {
            let mut tasks = state.held().filter_map(Txn::task);
            tasks.next().is_some_and(|one| tasks.next() == Some(one))
        }),
        sometimes(NO_RESULT, |_, state| {
            let Some(Record::PreCommit { txn, .. }) = state.proposed.front() else {
                return false;
            };
            let attempt = state
                .log
                .sagas()
                .attempted(*txn)
                .and_then(|saga| saga.attempt.as_ref());
            attempt.is_some_and(|attempt| attempt.result.is_none())
        }),
        sometimes(FENCED, |_, state| {
            state
                .log
                .ended()
                .iter()
                .any(|(_, ended)| ended.reason == Some(AbortReason::Fenced))
        }),
        sometimes(EXPIRED, |_, state| {
            let mut attempts = state.log.sagas().attempts().keys();
            attempts.any(|txn| state.log.horizon().covers(*txn))
                && state.world.lists[0] != state.world.lists[1]
        }),
        sometimes(OWED, |_, state| {
            state
                .saga()
                .and_then(Saga::binding)
                .is_some_and(|bound| bound.committed)
        }),
        sometimes(RECALLED, |_, state| {
            let calls = state.held().filter(|txn| txn.client == Client::Calls);
            calls
                .filter_map(Txn::task)
                .any(|task| state.world.shows(task) > 0)
        }),
        sometimes(EARLY, |_, state| {
            state.world.signal.is_some() && state.txns.is_empty()
        }),
        sometimes(SKIPPED, |_, state| {
            state.has_ended() && state.world.skip.is_some()
        }),
        sometimes(DAMAGED, |_, state| {
            state.world.is_damaged && state.is(SagaState::Stuck)
        }),
        sometimes(REPLACED, |_, state| {
            let is_aborted = state.log.ended().get(id(0)).is_some();
            is_aborted && state.is(SagaState::Starting) && state.txns[0].client == Client::Commits
        }),
    ]
}

/// What the runs of feature level 8 must reach.
pub(super) fn sometimes_with_terms() -> Vec<Property<Run>> {
    let sometimes = Property::<Run>::sometimes;
    vec![
        sometimes(GIVEN_UP, |_, state| {
            let mut moves = state.saga().into_iter().flat_map(|saga| &saga.path.moves);
            let is_refunded = state.world.lists[0]
                .iter()
                .any(|task| task.undo && task.kind.acts_alone());
            is_refunded && moves.any(|one| one.kind == MoveKind::GivenUp)
        }),
        sometimes(CLOSED, |_, state| {
            state.held().any(|txn| txn.closes) && state.held().any(|txn| !txn.closes)
        }),
        sometimes(TERMINATED, |_, state| {
            state.is(SagaState::Terminated) && state.held().next().is_some()
        }),
    ]
}
