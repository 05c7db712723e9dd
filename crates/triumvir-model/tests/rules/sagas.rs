//! Checks the rules of sagas. `testdata/` has an execution that goes wrong without each rule. `TRIUMVIR_BLESS=1` rewrites
//! these files.

/// Each test checks a run, in which a saga must also reach these states.
macro_rules! runs {
    ($($test:ident: $run:expr $(, $reaches:ident)*;)*) => {
        $(#[test]
        fn $test() {
            holds($run, &[DONE, $($reaches),*]);
        })*
    };
}

/// Each test switches one rule off in a run, and must find that the property fails.
macro_rules! mutants {
    ($($test:ident: $rule:ident, $run:expr, $property:ident;)*) => {
        $(#[test]
        fn $test() {
            let mut run = $run;
            run.rules.$rule = true;
            caught(stringify!($test), &run, $property);
        })*
    };
}

mod ahead;
mod cancels;
mod clients;
mod deploys;
mod flows;
mod model;
mod properties;
mod restores;
mod run;
mod runs;
mod schedules;
mod state;
mod stores;
mod successors;
mod world;

use std::collections::{HashSet, VecDeque};
use std::fmt::Debug;
use std::hash::{BuildHasher as _, Hash};

use foldhash::quality::FixedState;
use properties::*;
use run::{Run, Slow};
use runs::*;
use stateright::{Checker, Expectation, HasDiscoveries, Model};
use triumvir_protocol::Mode::{ThreePhase, TwoPhase};

use crate::testdata;

/// Maximum number of generated states of one search, including repeated ones.
const STATES_MAX: usize = 1_000_000;

fn holds<M>(run: M, reaches: &[&'static str])
where
    M: Model<State: Clone + Hash + PartialEq + Send + Sync, Action: Clone + Debug + PartialEq>
        + Send
        + Sync
        + 'static,
{
    let mut always = run.properties();
    always.retain(|property| property.expectation == Expectation::Always);
    let checker = run.checker().target_state_count(STATES_MAX);
    let checker = checker.finish_when(HasDiscoveries::AnyFailures);
    let checker = checker.spawn_bfs().join();
    assert!(checker.state_count() < STATES_MAX, "too many states");
    let mut found = checker.discoveries();
    for property in always {
        let wrong = found.remove(property.name).map(|path| path.into_actions());
        assert_eq!(wrong, None, "not true: {}", property.name);
    }
    for name in reaches {
        assert!(found.contains_key(name), "never: {name}");
    }
}

/// A shortest execution that violates `property`. The checker returns longer ones.
fn shortest<M: Model<State: Hash, Action: Copy>>(
    run: &M,
    property: &'static str,
) -> Vec<M::Action> {
    let (holds, mut seen) = (run.property(property).condition, HashSet::new());
    let mut queue = VecDeque::from([(run.init_states().remove(0), Vec::new())]);
    while let Some((state, events)) = queue.pop_front() {
        if !holds(run, &state) {
            return events;
        }
        for (event, next) in run.next_steps(&state) {
            if seen.len() < STATES_MAX && seen.insert(FixedState::default().hash_one(&next)) {
                queue.push_back((next, [&events[..], &[event]].concat()));
            }
        }
    }
    panic!("still true: {property}");
}

fn caught(name: &str, run: &impl Model<State: Hash, Action: Copy + Debug>, property: &'static str) {
    let title = format!("{name}: not true: {property}");
    testdata::compare_steps(name, &title, &shortest(run, property));
}

runs! {
    in_three_phases: commits(ThreePhase, 2), UNDONE, RIVALS, NO_RESULT, FENCED, EXPIRED;
    in_two_phases: commits(TwoPhase, 2), UNDONE, RIVALS, NO_RESULT, EXPIRED;
    with_an_outside_resource: commits(ThreePhase, 1), UNDONE, RIVALS, FENCED, EXPIRED, OWED;
    without_participants: commits(TwoPhase, 0), UNDONE, RIVALS, EXPIRED, OWED;
    one_step_in_three_phases: one_step(ThreePhase, 2), RIVALS, NO_RESULT, FENCED, EXPIRED;
    one_step_in_two_phases: one_step(TwoPhase, 2), RIVALS, NO_RESULT, EXPIRED;
    one_step_with_an_outside_resource: one_step(ThreePhase, 1), RIVALS, FENCED, EXPIRED, OWED;
    one_step_without_participants: one_step(TwoPhase, 0), RIVALS, EXPIRED, OWED;
    with_stray_work: stray_work(), NO_RESULT;
    with_slow_workers: overload(Slow::Worker), UNDONE;
    with_slow_votes: overload(Slow::Vote), UNDONE;
    with_calls: calls(), UNDONE, RIVALS, RECALLED, SKIPPED;
    with_a_time_limit: time_limit(), UNDONE, RECALLED;
    with_waits: waits(), UNDONE, EARLY;
    with_operators: operators(), UNDONE, SKIPPED;
    with_autocommits: autocommits(), UNDONE, SKIPPED;
    with_heuristic_outcomes: heuristics(), UNDONE, DAMAGED;
    with_starts: starts(), REPLACED, FENCED;
    with_many_starts: many_starts(), REPLACED;
    with_deployments: deployments(), UNDONE;
    restored_in_three_phases: restores(ThreePhase, 2), SKIPPED;
    restored_in_two_phases: restores(TwoPhase, 2), SKIPPED;
    restored_with_an_outside_resource: restores(TwoPhase, 1), SKIPPED, OWED;
    restored_without_participants: restores(TwoPhase, 0), SKIPPED, OWED;
    restored_with_compensations: restores_with_compensations(), UNDONE, SKIPPED;
    with_leases: leases(), RIVALS;
    with_blocked_renewals: blocked_renewals(), UNDONE;
    with_calls_that_are_given_up: given_up(&["reserve", "charge", "ship"]), UNDONE, GIVEN_UP;
    with_a_last_call_that_is_given_up: given_up(&["reserve", "pay"]), SKIPPED;
    with_local_steps: local_steps(), UNDONE, CLOSED, RECALLED;
    restored_with_local_steps: restored_local_steps(), UNDONE;
    with_a_new_step: rolling_deploy(0), UNDONE;
    with_a_new_version: rolling_deploy(1), UNDONE;
    with_late_compensations: late_compensations(), UNDONE;
    with_steps_elsewhere: services(), UNDONE, EARLY, GIVEN_UP;
    with_services_that_deploy_apart: services_that_deploy_apart(), UNDONE;
    with_retired_steps: retired_steps(), UNDONE;
    with_a_shared_time_limit: shared_time_limit(), UNDONE;
    with_removed_compensations: removed_compensations(), UNDONE;
    with_late_pivots: late_pivots(), UNDONE;
    with_skipped_local_steps: skipped_local_steps(), SKIPPED;
    with_impatient_operators: impatient_operators(), GIVEN_UP;
    with_misspelt_signals: misspelt_signals();
    with_terminations: terminations(), TERMINATED;
}

mutants! {
    s01_commit_without_result: commit_without_result, commits(TwoPhase, 2), ORDER;
    s02_release_unfenced: release_unfenced, calls(), ORDER;
    s02_release_open: release_open, one_step(TwoPhase, 2), OUTCOME;
    s03_move_at_pre_commit: move_at_pre_commit, commits(ThreePhase, 2), ORDER;
    s03_move_unconfirmed: move_unconfirmed, commits(TwoPhase, 0), ORDER;
    s04_attempt_outlives_horizon: attempt_outlives_horizon, commits(TwoPhase, 2), GOES_ON;
    s05_result_covers_all: result_covers_all, stray_work(), ORDER;
    s06_error_undoes: error_undoes, calls(), CAUSE;
    s07_fixed_timeout: fixed_timeout, overload(Slow::Worker), ATTEMPTS;
    s07_release_during_vote: release_during_vote, overload(Slow::Vote), ATTEMPTS;
    s08_undo_during_call: undo_during_call, calls(), OUTCOME;
    s09_call_for_ever: call_for_ever, calls(), ORDER;
    s10_undo_after_pivot: undo_after_pivot, operators(), PIVOT;
    s11_never_stuck: never_stuck, operators(), OUTCOME;
    s11_never_stuck_autocommit: never_stuck, autocommits(), ORDER;
    s11_never_stuck_heuristic: never_stuck, heuristics(), OUTCOME;
    s12_early_signal_lost: early_signal_lost, waits(), CAUSE;
    s12_last_signal_wins: last_signal_wins, waits(), SIGNAL;
    s13_start_again: start_again, many_starts(), ORDER;
    s13_start_any_input: start_any_input, starts(), START;
    s13_start_unfenced: start_unfenced, many_starts(), START;
    s14_claim_any_step: claim_any_step, deployments(), CODE;
    s14_plan_replaced: plan_replaced, deployments(), ORDER;
    s15_skip_any_step: skip_any_step, operators(), OUTCOME;
    s16_restored_saga_runs: restored_saga_runs, restores_with_compensations(), ORDER;
    s16_resume_before_close: resume_before_close, restores(ThreePhase, 2), ORDER;
    s16_restore_drops_commit: restore_drops_commit, restores(TwoPhase, 0), ORDER;
    s12_unheard_signal_lost: unheard_signal_lost, misspelt_signals(), HEARD;
    s10_late_pivot_ignored: late_pivot_ignored, late_pivots(), PIVOT;
    s15_skip_beside_attempt: skip_beside_attempt, skipped_local_steps(), ORDER;
    s17_lower_version_wins: lower_version_wins, rolling_deploy(1), OUTCOME;
    s17_shorter_plan_wins: shorter_plan_wins, rolling_deploy(0), OUTCOME;
    s18_late_undo_ignored: late_undo_ignored, late_compensations(), OUTCOME;
    s17_other_service_ignored: other_service_ignored, services_that_deploy_apart(), OUTCOME;
    s17_retired_step_returns: retired_step_returns, retired_steps(), GOES_ON;
    s17_limit_of_one_version: limit_of_one_version, shared_time_limit(), CAUSE;
    s18_outdated_undo_counts: outdated_undo_counts, removed_compensations(), ORDER;
    s19_given_up_is_refused: given_up_is_refused, given_up(&["charge", "ship"]), OUTCOME;
    s19_undo_before_quiet: undo_before_quiet, given_up(&["charge", "ship"]), OUTCOME;
    s19_retry_before_quiet: retry_before_quiet, impatient_operators(), OUTCOME;
    s19_pivot_given_up: pivot_given_up, given_up(&["reserve", "pay"]), PIVOT;
    s20_local_given_up_unasked: local_given_up_unasked, local_steps(), OUTCOME;
    s21_fixed_lease: fixed_lease, blocked_renewals(), ATTEMPTS;
    s22_terminate_unfenced: terminate_unfenced, terminations(), STOPS;
}

#[test]
fn s20_refusal_unmarked() {
    let run = Run {
        refusal_unmarked: true,
        ..local_steps()
    };
    caught("s20_refusal_unmarked", &run, OUTCOME);
}
