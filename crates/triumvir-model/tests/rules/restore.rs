//! Checks the rules by which participants join a restored cluster, and operators decide and close. `testdata/` has an
//! execution that goes wrong without each rule. `TRIUMVIR_BLESS=1` rewrites these files.

mod model;

use model::{AGREEMENT, CLOSED, DECIDED, RELEASED, Restore};
use stateright::{Checker, HasDiscoveries, Model as _};
use triumvir_protocol::Mode::{self, ThreePhase, TwoPhase};
use triumvir_protocol::Rules;

use crate::testdata;

/// Maximum number of generated states of one search, including repeated ones.
const STATES_MAX: usize = 10_000_000;

fn two(mode: Mode) -> Restore {
    Restore {
        rules: Rules::default(),
        mode,
        participants: 2,
        readers: &[],
        timers: &[1],
        removal: false,
        newer: false,
    }
}

fn removal(mode: Mode) -> Restore {
    Restore {
        removal: true,
        ..two(mode)
    }
}

fn newer(mode: Mode) -> Restore {
    Restore {
        newer: true,
        ..two(mode)
    }
}

fn search(run: Restore) -> impl Checker<Restore> {
    let checker = run.checker().target_state_count(STATES_MAX);
    let checker = checker.finish_when(HasDiscoveries::AnyFailures);
    let found = checker.spawn_bfs().join();
    assert!(found.state_count() < STATES_MAX, "too many states: {run:?}");
    found
}

/// Visits every state. Agreement must hold in all, and the run must reach those in `reached`.
fn sound(run: Restore, reached: &[&'static str]) {
    let found = search(run);
    let wrong = found.discovery(AGREEMENT).map(|path| path.into_actions());
    assert_eq!(wrong, None, "{run:?}");
    for name in reached {
        assert!(found.discovery(name).is_some(), "never: {name}: {run:?}");
    }
}

#[test]
fn two_participants_agree() {
    for mode in [TwoPhase, ThreePhase] {
        // Two YES voters that both run fence rounds would take ten times as long.
        let cases: [(&[u32], &[u32]); 3] = [(&[], &[1]), (&[], &[2]), (&[1], &[1, 2])];
        for (readers, timers) in cases {
            let with = |run| Restore {
                readers,
                timers,
                ..run
            };
            sound(with(removal(mode)), &[DECIDED, CLOSED]);
            sound(with(newer(mode)), &[]);
        }
    }
}

#[test]
fn three_participants_agree() {
    // Three YES voters with fence rounds have millions of states.
    for (mode, readers) in [(TwoPhase, &[][..]), (ThreePhase, &[1])] {
        let run = Restore {
            readers,
            participants: 3,
            timers: &[2],
            ..removal(mode)
        };
        sound(run, &[DECIDED, CLOSED]);
    }
}

#[test]
fn m30_read_waits() {
    let mut run = two(ThreePhase);
    (run.readers, run.timers) = (&[1, 2], &[1, 2]);
    sound(run, &[RELEASED]);
    run.rules.read_waits = true;
    assert!(search(run).discovery(RELEASED).is_none());
}

fn caught(name: &str, run: Restore) {
    let found = search(run).discovery(AGREEMENT);
    let steps = found.expect("it violates agreement").into_actions();
    let title = format!("{name}: {AGREEMENT} does not hold ({:?})", run.mode);
    testdata::compare_steps(name, &title, &steps);
}

macro_rules! mutants {
    ($($test:ident: $rule:ident, $run:expr;)*) => {
        $(#[test]
        fn $test() {
            let mut run = $run;
            run.rules.$rule = true;
            caught(stringify!($test), run);
        })*
    };
}

// With all rules, each of these runs is a part of `two_participants_agree`.
mutants! {
    m31_hear_old_cluster: hear_old_cluster, two(TwoPhase);
    m31_join_unsettled: join_unsettled, newer(ThreePhase);
    m31_join_working: join_working, newer(TwoPhase);
    m32_decide_unasked: decide_unasked, two(TwoPhase);
    m32_decide_commit: decide_commit, Restore { readers: &[1], timers: &[2], ..removal(ThreePhase) };
    m32_hear_removed: hear_removed, removal(ThreePhase);
    m33_close_in_doubt: close_in_doubt, two(ThreePhase);
    m33_close_unjoined: close_unjoined, two(ThreePhase);
}
