//! Checks the rules of outside resources. `testdata/` has an execution that goes wrong without each rule.
//! `TRIUMVIR_BLESS=1` rewrites these files.

mod model;

use model::{AGREEMENT, FREED, LATE, LOST, Run, TRUE};
use stateright::{Checker, HasDiscoveries, Model as _};
use triumvir_protocol::Mode::{self, ThreePhase, TwoPhase};
use triumvir_protocol::Rules;

use crate::testdata;

/// Maximum number of generated states of one search, including repeated ones.
const STATES_MAX: usize = 10_000_000;

fn run(mode: Option<Mode>, restore: bool) -> Run {
    Run {
        rules: Rules::default(),
        mode,
        restore,
        scan_first: false,
        has_adapter: mode.is_none(),
        any_database: false,
    }
}

fn search(run: Run) -> impl Checker<Run> {
    let checker = run.checker().target_state_count(STATES_MAX);
    let checker = checker.finish_when(HasDiscoveries::AnyFailures);
    let found = checker.spawn_bfs().join();
    assert!(found.state_count() < STATES_MAX, "too many states: {run:?}");
    found
}

#[test]
fn an_outside_resource_agrees_with_the_application_and_a_participant() {
    for mode in [None, Some(TwoPhase), Some(ThreePhase)] {
        for mut run in [run(mode, false), run(mode, true)] {
            // It multiplies the states, and does not depend on how the participant decides.
            run.has_adapter |= mode == Some(ThreePhase) && !run.restore;
            let found = search(run);
            for name in [AGREEMENT, TRUE] {
                let wrong = found.discovery(name).map(|path| path.into_actions());
                assert_eq!(wrong, None, "{name}: {run:?}");
            }
            for name in [LATE, FREED].into_iter().chain(run.restore.then_some(LOST)) {
                assert!(found.discovery(name).is_some(), "never: {name}: {run:?}");
            }
        }
    }
}

fn caught(name: &str, property: &'static str, run: Run) {
    let steps = search(run).discovery(property).expect(name).into_actions();
    let title = format!("{name}: not true: {property} ({:?})", run.mode);
    testdata::compare_steps(name, &title, &steps);
}

macro_rules! mutants {
    ($($test:ident: $rule:ident, $run:expr;)*) => {
        $(#[test]
        fn $test() {
            let mut run = $run;
            run.rules.$rule = true;
            caught(stringify!($test), AGREEMENT, run);
        })*
    };
}

mutants! {
    m38_begin_unclaimed: begin_unclaimed, run(Some(ThreePhase), false);
    m39_commit_undecided: commit_undecided, run(Some(ThreePhase), false);
    m40_forget_owed: forget_owed, run(None, false);
    m41_rollback_unrecorded: rollback_unrecorded, run(None, false);
    m42_lost_rolled_back: lost_rolled_back, run(None, true);
}

#[test]
fn m43_scan_first() {
    let mut run = run(None, false);
    run.scan_first = true;
    caught("m43_scan_first", TRUE, run);
}

#[test]
fn m43_any_database() {
    let mut run = run(None, false);
    run.any_database = true;
    caught("m43_any_database", TRUE, run);
}
