//! Retry policies, the memory of failed attempts, and for how long markers are needed.

use triumvir_protocol::sagas::SagaState::{Running, Stuck, Undoing, Undone};
use triumvir_protocol::sagas::{Claimant, Policy, Release, SagaRecord, Step, StepKind};

use super::{HOUR, Log, TIMEOUT, WEEK, name, start, two};

fn with_policy(steps: &[Step], policy: Policy) -> Log {
    let (worker, lease) = ("w".into(), Some(2000));
    Log {
        by: Some(Claimant {
            ahead: 0,
            deployed: None,
            worker,
            lease,
            policy,
        }),
        ..Log::new(steps, None)
    }
}

#[test]
fn a_step_is_given_up_when_its_next_attempt_would_miss_the_deadline() {
    for (deadline, state) in [(5999, Undone), (6000, Running)] {
        let policy = Policy {
            deadline: Some(deadline),
            pause: Some(1000),
            pause_max: Some(2500),
            ..Policy::default()
        };
        let mut log = with_policy(&two(StepKind::Step), policy);
        log.tick(HOUR);
        for pause in [1000, 2000] {
            log.claim().expect("due");
            log.release(Release::Error);
            assert_eq!(log.tick(log.now + pause - 1).need(), None);
            log.tick(log.now + 1);
        }
        log.claim().expect("due");
        log.now += 500;
        log.release(Release::Error);
        assert_eq!(log.saga().state(), state);
    }
}

#[test]
fn a_call_whose_worker_is_silent_is_compensated_when_its_time_is_over() {
    let mut steps = two(StepKind::Call);
    steps[0].undo = true;
    let attempts = Some(1);
    let mut log = with_policy(
        &steps,
        Policy {
            attempts,
            ..Policy::default()
        },
    );
    log.claim();
    let key = log.saga().key(&name(0));
    log.release(Release::Lapsed);
    assert_eq!(log.tick(TIMEOUT - 1).need(), None);
    log.tick(TIMEOUT);
    assert!(log.saga().undoes_unknown() && log.saga().key_of(&name(0), false) == key);
    // A compensation is never given up.
    log.claim().expect("due");
    log.release(Release::Error);
    assert_eq!(log.tick(HOUR).state(), Undoing);
}

#[test]
fn a_cancel_ends_a_fatal_error_but_no_other_reason_to_be_stuck() {
    for (how, state) in [
        (Release::Fatal as fn(_) -> _, Undone),
        (Release::Stuck, Stuck),
    ] {
        let mut log = with_policy(&two(StepKind::Call), Policy::default());
        log.claim();
        log.release(how);
        assert_eq!(log.tick(HOUR).state(), Stuck);
        log.apply(SagaRecord::Cancel(name(0)));
        assert_eq!(log.saga().state(), state);
    }
}

#[test]
fn the_first_failed_attempt_is_kept_and_the_last_nine() {
    let mut log = with_policy(&two(StepKind::Step), Policy::default());
    for _ in 0..12 {
        log.claim().expect("due");
        let (error, traceback) = (Release::Error("why".into()), Some("where".into()));
        log.apply(SagaRecord::Release(log.txn, error, traceback));
        log.tick(log.now + HOUR);
    }
    let numbers: Vec<_> = log.saga().failed.iter().map(|one| one.number).collect();
    assert_eq!(numbers, [1, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
    log.apply(SagaRecord::Cancel(name(0)));
    let traced = log
        .saga()
        .failed
        .iter()
        .filter(|one| one.traceback.is_some());
    assert_eq!(traced.map(|one| one.number).collect::<Vec<_>>(), [12]);
}

#[test]
fn markers_stay_while_a_local_step_is_open_however_long_that_takes() {
    let mut log = with_policy(&two(StepKind::Local), Policy::default());
    let expired = |log: &Log| {
        log.state
            .sagas()
            .markers_expired_before(name(0).kind(), log.now)
    };
    log.tick(2 * WEEK);
    log.claim();
    log.release(Release::Error);
    assert_eq!(log.tick(5 * WEEK).state(), Running);
    log.claim();
    log.release(Release::Stuck);
    log.apply(SagaRecord::Retry(name(0)));
    assert_eq!(expired(&log), WEEK);
    log.claim();
    log.commit();
    assert_eq!(expired(&log), 4 * WEEK);
}

#[test]
fn a_retry_queues_behind_a_saga_that_has_waited_meanwhile() {
    let mut log = with_policy(&two(StepKind::Step), Policy::default());
    log.claim();
    log.now = 1;
    log.apply(start(2, "1"));
    log.release(Release::Error);
    log.tick(HOUR);
    let queues = &log.state.sagas().kinds()[name(0).kind()].queues;
    assert_eq!(
        queues.values().flatten().min().map(|(_, name)| name),
        Some(&name(2))
    );
}
