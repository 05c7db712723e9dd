//! Checks the rules by which an application carries the votes of its databases. `testdata/` has an execution that goes wrong
//! without each rule. `TRIUMVIR_BLESS=1` rewrites these files.

mod application;
mod bounds;
mod cluster;
mod holder;
mod join;
mod model;
mod state;
mod takeover;

use bounds::{Bounds, Event, Kind, Rule};
use model::{AGREEMENT, CARRIED, Carried, FENCED, FINISHES, RIVAL_STAYS, UNPROVED, WHOLE};
use stateright::{Checker, HasDiscoveries, Model as _};

use crate::testdata;

/// Maximum number of generated states of one search, including repeated ones.
const STATES_MAX: usize = 400_000_000;

const SESSIONS: &[Kind] = &[Kind::Session, Kind::Session];
const ROWS: &[Kind] = &[Kind::Row, Kind::Row];
const MIXED: &[Kind] = &[Kind::Row, Kind::Session];

/// These databases, a round of the peers, and a round of the cluster after it.
fn with(kinds: &'static [Kind], events: &'static [Event]) -> Bounds {
    Bounds {
        without: None,
        kinds,
        ballot_max: 2,
        events,
        outage: None,
    }
}

fn search(bounds: Bounds, only: Option<&'static str>) -> impl Checker<Carried> {
    let checker = Carried::new(bounds, only)
        .checker()
        .target_state_count(STATES_MAX);
    let found = checker
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    assert!(found.state_count() < STATES_MAX, "too many: {bounds:?}");
    found
}

/// Visits every state. All properties must hold, and the run must not be too small.
fn sound(bounds: Bounds) {
    let found = search(bounds, None);
    for name in [AGREEMENT, WHOLE, RIVAL_STAYS, FINISHES] {
        let wrong = found.discovery(name).map(|path| path.into_actions());
        assert_eq!(wrong, None, "{name}: {bounds:?}");
    }
    for name in [CARRIED, UNPROVED, FENCED] {
        assert!(found.discovery(name).is_some(), "never: {name}: {bounds:?}");
    }
}

#[test]
fn carried_votes_agree_and_finish() {
    for kinds in [SESSIONS, ROWS, MIXED] {
        sound(Bounds {
            ballot_max: 4,
            ..with(kinds, &[])
        });
    }
}

#[test]
fn also_with_a_failover_a_clone_and_a_hold() {
    for kinds in [SESSIONS, ROWS, MIXED] {
        sound(with(kinds, &[Event::Failover, Event::Clone, Event::Hold]));
    }
}

#[test]
fn also_with_other_content_and_the_horizon() {
    sound(with(MIXED, &[Event::Rival]));
    sound(with(MIXED, &[Event::Horizon]));
}

#[test]
fn also_with_a_restore_of_the_cluster() {
    sound(with(MIXED, &[Event::Restore]));
    sound(with(MIXED, &[Event::RestoreBelowId]));
}

#[test]
fn soak_with_three_participants_and_events_together() {
    sound(with(&[Kind::Row, Kind::Row, Kind::Session], &[]));
    for events in [
        &[Event::Horizon, Event::Failover],
        &[Event::Restore, Event::Failover],
        &[Event::RestoreBelowId, Event::Failover],
    ] {
        sound(with(SESSIONS, events));
        sound(with(ROWS, events));
    }
    sound(with(MIXED, &[Event::Restore, Event::Failover]));
    sound(with(MIXED, &[Event::Horizon, Event::Rival]));
}

fn violates(name: &str, bounds: Bounds, rule: Rule, property: &'static str) {
    let without = Some(rule);
    let found = search(Bounds { without, ..bounds }, Some(property));
    let steps = found.discovery(property).expect("a counterexample");
    let title = format!(
        "{name}: with {:?}, this does not hold: {property}",
        bounds.kinds
    );
    testdata::compare_steps(name, &title, &steps.into_actions());
}

macro_rules! violations {
    ($($test:ident: $kinds:expr, [$($event:ident),*], $rule:ident => $property:expr;)*) => {
        $(#[test]
        fn $test() {
            let bounds = with($kinds, &[$(Event::$event),*]);
            violates(stringify!($test), bounds, Rule::$rule, $property);
        })*
    };
}

violations! {
    v01_marker: ROWS, [], Marker => AGREEMENT;
    v02_clean_prepare: SESSIONS, [], CleanPrepare => AGREEMENT;
    v03_see_lock: SESSIONS, [Clone], SeeLock => AGREEMENT;
    v03_lock_after_prepare: SESSIONS, [Restore], LockAfterPrepare => AGREEMENT;
    v04_vote_without_standby: SESSIONS, [Failover], VoteWithoutStandby => AGREEMENT;
    v04_accept_without_standby: ROWS, [Failover], AcceptWithoutStandby => AGREEMENT;
    v04_commit_without_standby: SESSIONS, [Failover], CommitWithoutStandby => AGREEMENT;
    v05_one_request: SESSIONS, [], OneRequest => AGREEMENT;
    v06_no_adoption: SESSIONS, [], NoAdoption => AGREEMENT;
    v07_give_up_before_request: SESSIONS, [], GiveUpBeforeRequest => AGREEMENT;
    v08_wait_for_record: SESSIONS, [], WaitForRecord => AGREEMENT;
    v09_same_session: SESSIONS, [], SameSession => AGREEMENT;
    v10_accept_before_commit: MIXED, [], AcceptBeforeCommit => AGREEMENT;
    v11_accept_checks_work: ROWS, [Horizon], AcceptChecksWork => AGREEMENT;
    v11_key_before_check: ROWS, [Horizon], KeyBeforeCheck => AGREEMENT;
    v12_report_after_commit: SESSIONS, [], ReportAfterCommit => AGREEMENT;
    v13_hold_stops_record: SESSIONS, [Hold], HoldStopsRecord => WHOLE;
    v13_hold_awaits_markers: SESSIONS, [Hold], HoldAwaitsMarkers => WHOLE;
    v14_end_session: SESSIONS, [], EndSession => AGREEMENT;
    v14_await_session_end: SESSIONS, [], AwaitSessionEnd => AGREEMENT;
    v15_claim: MIXED, [], Claim => AGREEMENT;
    v15_acceptance_decides: ROWS, [], AcceptanceDecides => AGREEMENT;
    v16_take_over_unasked: SESSIONS, [], TakeOverUnasked => FINISHES;
    v17_write_before_answer: MIXED, [Failover, Hold], WriteBeforeAnswer => WHOLE;
    v18_tombstone: SESSIONS, [], Tombstone => AGREEMENT;
    v18_tombstone_before_forgotten: SESSIONS, [Horizon], TombstoneBeforeForgotten => AGREEMENT;
    v19_refusal_ends_work: ROWS, [], RefusalEndsWork => FINISHES;
    v20_keys_until_over: SESSIONS, [], KeysUntilOver => AGREEMENT;
    v20_keys_until_row_ends: MIXED, [Horizon], KeysUntilRowEnds => AGREEMENT;
    v21_orphan_checks_content: SESSIONS, [Rival], OrphanChecksContent => AGREEMENT;
    v21_orphan_spares_expired: SESSIONS, [Restore], OrphanSparesExpired => AGREEMENT;
    v22_rival_is_no_answer: SESSIONS, [Rival], RivalIsNoAnswer => AGREEMENT;
    v22_rival_spares_work: SESSIONS, [Rival], RivalSparesWork => AGREEMENT;
    v23_takeover_ignores_rival: SESSIONS, [Rival], TakeoverIgnoresRival => RIVAL_STAYS;
    v23_live_rival_stays: SESSIONS, [Rival], LiveRivalStays => RIVAL_STAYS;
    v24_committed_rival_stays: SESSIONS, [Rival], CommittedRivalStays => RIVAL_STAYS;
    v24_committed_rival_ends_work: SESSIONS, [Rival], CommittedRivalEndsWork => FINISHES;
    v25_join_spares_work: SESSIONS, [Restore], JoinSparesWork => AGREEMENT;
    v26_join_drops_lock: SESSIONS, [Restore], JoinDropsLock => AGREEMENT;
    v26_drop_before_list: SESSIONS, [RestoreBelowId], DropBeforeList => AGREEMENT;
    v27_join_checks_bound: SESSIONS, [RestoreBelowId], JoinChecksBound => AGREEMENT;
    v27_work_before_markers: SESSIONS, [RestoreBelowId], WorkBeforeMarkers => AGREEMENT;
    v28_settled_counts_work: SESSIONS, [Restore], SettledCountsWork => AGREEMENT;
    v28_settled_counts_takeover: MIXED, [Restore], SettledCountsTakeover => AGREEMENT;
    v28_write_before_settled: MIXED, [Failover, Restore], WriteBeforeSettled => AGREEMENT;
}
