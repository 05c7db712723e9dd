//! Checks the rules by which the copies of an adapter are one acceptor. `testdata/` has an execution that goes wrong
//! without each rule, and one for each known limit. `TRIUMVIR_BLESS=1` rewrites these files.

mod model;
mod state;
mod term;

use model::{AGREEMENT, FENCED, FINISHES, FOUND, LATE, ONE_VOTE, REFUSED, UNDONE};
use model::{Bounds, Copies, Fault, Rule};
use stateright::{Checker, HasDiscoveries, Model as _};

use crate::testdata;

/// Maximum number of generated states of one search, including repeated ones.
const STATES_MAX: usize = 200_000_000;

const PREPARED: Bounds = Bounds {
    without: None,
    sql: false,
    fault: None,
    xids: 2,
    number_max: 4,
    polls_unregistered: false,
    finishes_without_row: false,
    has_cluster: true,
};

const SQL: Bounds = Bounds {
    sql: true,
    ..PREPARED
};

const FAILOVER: Bounds = Bounds {
    fault: Some(Fault::Failover),
    ..PREPARED
};

const RESTORE: Bounds = Bounds {
    fault: Some(Fault::Restore),
    xids: 1,
    ..PREPARED
};

const LOST_VOTE: Bounds = Bounds {
    fault: Some(Fault::RestoreBeforeVote),
    number_max: 3,
    ..RESTORE
};

fn search(bounds: Bounds, until: HasDiscoveries) -> impl Checker<Copies> {
    let checker = Copies::new(bounds).checker().target_state_count(STATES_MAX);
    let found = checker.finish_when(until).spawn_bfs().join();
    assert!(found.state_count() < STATES_MAX, "too many: {bounds:?}");
    found
}

/// Visits every state, with prepared work and with SQL. All properties must hold, and the run must not be too small.
fn sound(bounds: Bounds) {
    for sql in [false, true] {
        let bounds = Bounds { sql, ..bounds };
        let found = search(bounds, HasDiscoveries::AnyFailures);
        for name in [AGREEMENT, ONE_VOTE, FINISHES] {
            let wrong = found.discovery(name).map(|path| path.into_actions());
            assert_eq!(wrong, None, "{name}: {bounds:?}");
        }
        let of_fault = match bounds.fault {
            Some(Fault::Failover) => Some(UNDONE),
            fault => fault.map(|_| REFUSED),
        };
        for name in [FOUND, LATE, FENCED].into_iter().chain(of_fault) {
            assert!(found.discovery(name).is_some(), "never: {name}: {bounds:?}");
        }
    }
}

#[test]
fn copies_are_one_acceptor() {
    sound(PREPARED);
}

#[test]
fn also_after_a_failover() {
    sound(FAILOVER);
}

#[test]
fn a_restored_journal_does_no_harm() {
    let number_max = 3;
    sound(Bounds {
        number_max,
        ..RESTORE
    });
}

#[test]
fn neither_does_one_that_lacks_the_vote_of_an_open_commit() {
    sound(LOST_VOTE);
}

#[test]
fn soak_with_more_work_and_more_registrations() {
    let xids = state::XIDS_MAX;
    sound(Bounds { xids, ..PREPARED });
    sound(Bounds { xids, ..FAILOVER });
    sound(Bounds {
        xids: 2,
        number_max: 6,
        ..RESTORE
    });
}

fn violates(name: &str, bounds: Bounds, property: &'static str) {
    let found = search(bounds, HasDiscoveries::AnyOf([property].into()));
    let steps = found.discovery(property).expect("a counterexample");
    let title = format!("{name}: this does not hold: {property}");
    testdata::compare_steps(name, &title, &steps.into_actions());
}

macro_rules! violations {
    ($($test:ident: $bounds:expr => $property:expr;)*) => {
        $(#[test]
        fn $test() {
            violates(stringify!($test), $bounds, $property);
        })*
    };
}

fn without(rule: Rule, bounds: Bounds) -> Bounds {
    let without = Some(rule);
    Bounds { without, ..bounds }
}

// With all rules, each of these runs is a part of the long test.
violations! {
    c01_write_with_lock: without(Rule::WriteWithLock, PREPARED) => AGREEMENT;
    c02_end_sessions: without(Rule::EndSessions, PREPARED) => AGREEMENT;
    c02_end_sessions_sql: without(Rule::EndSessions, SQL) => AGREEMENT;
    c03_check_lock: without(Rule::CheckLock, PREPARED) => AGREEMENT;
    c04_force_first: without(Rule::ForceFirst, FAILOVER) => AGREEMENT;
    c05_read_ended: without(Rule::ReadEnded, PREPARED) => AGREEMENT;
    c06_quiet_while_committing: without(Rule::QuietWhileCommitting, PREPARED) => AGREEMENT;
    c07_ask_fate: without(Rule::AskFate, PREPARED) => AGREEMENT;
    c08_force_what_is_seen: without(Rule::ForceWhatIsSeen, FAILOVER) => AGREEMENT;
    c08_by_xid: without(Rule::ByXid, PREPARED) => ONE_VOTE;
    c09_orphan_record: without(Rule::OrphanRecord, PREPARED) => AGREEMENT;
    c10_number: without(Rule::Number, RESTORE) => AGREEMENT;
    c10_number_after_check: without(Rule::NumberAfterCheck, RESTORE) => AGREEMENT;
    c10_open_votes: without(Rule::OpenVotes, LOST_VOTE) => AGREEMENT;
}

// docs/internals/protocol.md, "Known limits". No rule is switched off.
violations! {
    limit_restored_while_open: Bounds { fault: Some(Fault::RestoreWhileOpen), ..RESTORE } => AGREEMENT;
    limit_restored_without_cluster: Bounds { polls_unregistered: true, ..RESTORE } => AGREEMENT;
    limit_no_row_without_cluster: Bounds { finishes_without_row: true, ..PREPARED } => FINISHES;
}
