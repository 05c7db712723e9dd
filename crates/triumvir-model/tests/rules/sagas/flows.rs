//! Checks the rules of sagas that choose their path, queue signals, have children, or take long.

mod calls;
mod judge;
mod model;
mod runs;

use judge::*;
use runs::*;
use stateright::{Checker as _, Model as _};
use triumvir_protocol::sagas::{PATH_MAX, RUN_MAX, SagaRecord, SagaState, StepKind};
use triumvir_protocol::{Horizon, Record};

use super::{caught, holds};

runs! {
    with_branches_and_loops: loops(StepKind::Step), UNDONE, LOOP_UNDONE;
    with_loops_of_calls: loops(StepKind::Call), UNDONE, LOOP_UNDONE;
    with_a_pivot_in_a_loop: pivots(), UNDONE, DROPPED;
    with_skips_in_a_loop: skips();
    with_unknown_steps: unknown_steps(), UNDONE, STUCK;
    with_refused_results: refused_results(), UNDONE, STUCK;
    with_timers: timers(), UNDONE;
    with_queued_signals: queues(), UNDONE, QUEUED;
    with_signals_that_are_listed_later: late_signals();
    with_a_plain_wait_in_a_loop: plain_waits();
    with_children: children(None), UNDONE, RECALLED;
    with_children_that_may_fail: children(Some("0")), UNDONE, RECALLED, TOLERATED;
    with_children_that_no_join_waits_for: unjoined(), UNDONE, RECALLED;
    with_children_that_cannot_be_undone: lost_children(), UNDONE, STUCK;
    with_late_children_that_cannot_be_undone: late_children(Some("0")), STUCK;
    with_grandchildren: grandchildren(), UNDONE, RECALLED;
    with_long_calls: long_calls(), UNDONE, OUTLIVED;
    with_histories: histories(), UNDONE;
}

mutants! {
    s23_undo_by_list: undo_by_list, loops(StepKind::Step), REVERSE;
    s23_visit_unnumbered: visit_unnumbered, loops(StepKind::Call), PATH;
    s23_path_dropped_early: path_dropped_early, loops(StepKind::Step), OUTCOME;
    s23_skip_any_visit: skip_any_visit, skips(), VISITS;
    s24_unknown_step_ignored: unknown_step_ignored, unknown_steps(), PATH;
    s25_timer_ignored: timer_ignored, timers(), TIME;
    s25_retry_wakes: retry_wakes, timers(), TIME;
    s26_signal_unqueued: signal_unqueued, queues(), SIGNALS;
    s26_signal_twice: signal_twice, queues(), SIGNALS;
    s26_signal_before_commit: signal_before_commit, queues(), SIGNALS;
    s26_signal_checked_once: signal_checked_once, queues(), SIGNALS;
    s26_signal_overtakes: signal_overtakes, queues(), SIGNALS;
    s26_late_signal_refused: late_signal_refused, late_signals(), SIGNALS;
    s26_old_signal_counts: old_signal_counts, plain_waits(), SIGNALS;
    s27_child_before_commit: child_before_commit, children(None), PATH;
    s27_join_early: join_early, children(None), JOIN;
    s27_late_child_runs_on: late_child_runs_on, children(Some("0")), JOIN;
    s28_child_ends_early: child_ends_early, children(None), NEEDLESS;
    s28_children_not_undone: children_not_undone, children(None), REVERSE;
    s28_lost_child_ignored: lost_child_ignored, lost_children(), OUTCOME;
    s28_pivot_unreported: pivot_unreported, late_children(None), SILENT;
    s28_pivot_unreported_at_a_join: pivot_unreported, late_children(Some("0")), SILENT;
    s29_later_is_nothing: later_is_nothing, long_calls(), OUTCOME;
    s29_progress_lost: progress_lost, long_calls(), LONG;
    s29_given_up_progress_lost: given_up_progress_lost, long_calls(), LONG;
    s29_long_call_expires: long_call_expires, long_calls(), LONG;
    s31_history_lost: history_lost, histories(), HISTORY;
    s31_history_of_history: history_of_history, histories(), HISTORY;
    s34_progress_goes_back: progress_goes_back, long_calls(), LONG;
}

/// The restore's reason quotes the earlier one, which the end of the child takes back.
#[test]
fn a_late_child_does_not_resume_a_restored_parent() {
    let run = late_children(Some("0"));
    let stuck = run.checker().spawn_bfs().join().discovery(STUCK);
    let (mut log, child) = (
        stuck.expect("reached").last_state().log.clone(),
        model::name(1),
    );
    log.restore_after_loss(Horizon::default());
    log.apply(
        1,
        Record::Saga(1000, SagaRecord::Terminate(child, "seen".into())),
    );
    let parent = log.sagas().get(&model::name(0)).expect("it is open");
    assert!(
        parent
            .stuck
            .as_ref()
            .is_some_and(|stuck| stuck.why().contains("restored")),
        "{parent:?}"
    );
}

/// The only execution is too long for a file.
#[test]
fn s24_endless_loop() {
    for (has_pivot, most) in [(false, PATH_MAX), (true, RUN_MAX as usize + 1)] {
        let stops_after = |is_broken| {
            let mut run = endless(has_pivot);
            run.rules.endless_loop = is_broken;
            let mut state = run.init_states().remove(0);
            while state.lives[0].done <= most {
                let Some((_, next)) = run.next_steps(&state).pop() else {
                    assert!(state.is(0, SagaState::Stuck));
                    return Some(state.lives[0].done);
                };
                state = next;
            }
            None
        };
        assert_eq!([false, true].map(stops_after), [Some(most), None]);
    }
}

/// Rule S38 would cover for this one, because the step is a call.
#[test]
fn s35_effect_forgotten() {
    let mut run = refused_results();
    (run.rules.effect_forgotten, run.rules.abandoned_is_refused) = (true, true);
    caught("s35_effect_forgotten", &run, OUTCOME);
}
