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

use bounds::{Bounds, Event, Rule};
use model::{AGREEMENT, CARRIED, Carried, FENCED, FINISHES, RIVAL_STAYS, UNPROVED, WHOLE};
use stateright::{Checker, HasDiscoveries, Model as _};

use crate::testdata;

/// Maximum number of generated states of one search, including repeated ones.
const STATES_MAX: usize = 400_000_000;

/// Two databases, a round of the peers, and a round of the cluster after it.
fn with(events: &'static [Event]) -> Bounds {
    Bounds {
        without: None,
        databases: 2,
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
    sound(Bounds {
        ballot_max: 4,
        ..with(&[])
    });
}

#[test]
fn also_with_a_failover_a_clone_and_a_hold() {
    sound(with(&[Event::Failover, Event::Clone, Event::Hold]));
}

#[test]
fn also_with_an_application_on_a_former_primary() {
    sound(with(&[Event::FormerPrimary]));
}

#[test]
fn also_with_other_content_and_the_horizon() {
    sound(with(&[Event::Rival]));
    sound(with(&[Event::Horizon]));
}

#[test]
fn also_with_a_restore_of_the_cluster() {
    sound(with(&[Event::Restore]));
    sound(with(&[Event::RestoreBelowId]));
}

#[test]
fn soak_with_three_participants_and_events_together() {
    sound(Bounds {
        databases: 3,
        ..with(&[])
    });
    sound(with(&[Event::Horizon, Event::Failover]));
    sound(with(&[Event::Restore, Event::Failover]));
    sound(with(&[Event::RestoreBelowId, Event::Failover]));
    sound(with(&[Event::Horizon, Event::Rival]));
}

fn violates(name: &str, bounds: Bounds, rule: Rule, property: &'static str) {
    let without = Some(rule);
    let found = search(Bounds { without, ..bounds }, Some(property));
    let steps = found.discovery(property).expect("a counterexample");
    let title = format!("{name}: this does not hold: {property}");
    testdata::compare_steps(name, &title, &steps.into_actions());
}

macro_rules! violations {
    ($($test:ident: [$($event:ident),*], $rule:ident => $property:expr;)*) => {
        $(#[test]
        fn $test() {
            let bounds = with(&[$(Event::$event),*]);
            violates(stringify!($test), bounds, Rule::$rule, $property);
        })*
    };
}

violations! {
    v01_marker: [], Marker => AGREEMENT;
    v02_clean_prepare: [], CleanPrepare => AGREEMENT;
    v03_see_lock: [Clone], SeeLock => AGREEMENT;
    v03_lock_after_prepare: [Restore], LockAfterPrepare => AGREEMENT;
    v03_current_lock: [FormerPrimary], CurrentLock => AGREEMENT;
    v04_vote_without_standby: [Failover], VoteWithoutStandby => AGREEMENT;
    v04_commit_without_standby: [Failover], CommitWithoutStandby => AGREEMENT;
    v05_one_request: [], OneRequest => AGREEMENT;
    v06_no_adoption: [], NoAdoption => AGREEMENT;
    v07_give_up_before_request: [], GiveUpBeforeRequest => AGREEMENT;
    v08_wait_for_record: [], WaitForRecord => AGREEMENT;
    v09_same_session: [], SameSession => AGREEMENT;
    v10_report_after_commit: [], ReportAfterCommit => AGREEMENT;
    v11_hold_stops_record: [Hold], HoldStopsRecord => WHOLE;
    v11_hold_awaits_markers: [Hold], HoldAwaitsMarkers => WHOLE;
    v12_end_session: [], EndSession => AGREEMENT;
    v12_await_session_end: [], AwaitSessionEnd => AGREEMENT;
    v13_take_over_unasked: [], TakeOverUnasked => FINISHES;
    v14_tombstone: [], Tombstone => AGREEMENT;
    v14_tombstone_before_forgotten: [Horizon], TombstoneBeforeForgotten => AGREEMENT;
    v15_refusal_ends_work: [], RefusalEndsWork => FINISHES;
    v16_keys_until_over: [], KeysUntilOver => AGREEMENT;
    v17_orphan_checks_content: [Rival], OrphanChecksContent => AGREEMENT;
    v17_orphan_spares_expired: [Restore], OrphanSparesExpired => AGREEMENT;
    v18_rival_is_no_answer: [Rival], RivalIsNoAnswer => AGREEMENT;
    v18_rival_spares_work: [Rival], RivalSparesWork => AGREEMENT;
    v19_takeover_ignores_rival: [Rival], TakeoverIgnoresRival => RIVAL_STAYS;
    v19_live_rival_stays: [Rival], LiveRivalStays => RIVAL_STAYS;
    v20_committed_rival_stays: [Rival], CommittedRivalStays => RIVAL_STAYS;
    v20_committed_rival_ends_work: [Rival], CommittedRivalEndsWork => FINISHES;
    v21_join_spares_work: [Restore], JoinSparesWork => AGREEMENT;
    v22_join_drops_lock: [Restore], JoinDropsLock => AGREEMENT;
    v22_drop_before_list: [RestoreBelowId], DropBeforeList => AGREEMENT;
    v23_join_checks_bound: [RestoreBelowId], JoinChecksBound => AGREEMENT;
    v23_work_before_markers: [RestoreBelowId], WorkBeforeMarkers => AGREEMENT;
    v24_settled_counts_work: [Restore], SettledCountsWork => AGREEMENT;
    v24_settled_counts_takeover: [Restore], SettledCountsTakeover => AGREEMENT;
}
