//! Backoff, timeouts and retention, to the millisecond.

use triumvir_protocol::Effect;
use triumvir_protocol::sagas::SagaState::{Done, Running, Stuck, Undone, Waiting};
use triumvir_protocol::sagas::{Refusal, Release, SagaRecord, Step, StepKind};

use super::{HOUR, Log, TIMEOUT, WEEK, name, rebuilt, start, two};

#[test]
fn backoff_and_timeout_double_up_to_their_limits_and_begin_anew_at_the_next_step() {
    let mut log = Log::new(&two(StepKind::Step), None);
    for _step in 0..2 {
        let pauses = [
            100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 51_200, 102_400, 204_800,
        ];
        let factors = [1, 2, 4].into_iter().chain(std::iter::repeat(8));
        for (pause, factor) in pauses.into_iter().chain([300_000; 70]).zip(factors) {
            assert_eq!(log.claim(), Some(factor * TIMEOUT));
            log.release(Release::Error);
            assert_eq!(log.tick(log.now + pause - 1).need(), None);
            log.tick(log.now + 1);
        }
        log.claim();
        log.commit();
    }
    assert_eq!(log.saga().state(), Done);
}

#[test]
fn a_call_is_stuck_after_12_hours_and_a_retry_gives_it_12_more_with_the_same_key() {
    let mut log = Log::new(&two(StepKind::Call), None);
    log.tick(HOUR);
    let keys = [13 * HOUR, 25 * HOUR].map(|until| {
        log.claim().expect("due");
        log.release(Release::Error);
        assert_eq!(log.tick(until - 1).state(), Running);
        assert_eq!(log.tick(until).state(), Stuck);
        log.apply(SagaRecord::Retry(name(0)));
        log.saga().key(&name(0))
    });
    // A new version must not change the key of a call that is retried.
    assert_eq!(keys, [0x46c4175b6410200e562c8930817442ec; 2]);
}

#[test]
fn a_wait_counts_from_the_step_before_it_and_the_time_limit_from_the_start() {
    for (otherwise, limit, until, outcome) in [
        (None, None, 570, Undone),
        (Some("0"), None, 570, Done),
        (Some("0"), Some(300), 300, Undone),
    ] {
        let wait = Step {
            within: Some(500),
            otherwise: otherwise.map(Into::into),
            ..Step::new("b", StepKind::Wait)
        };
        let mut log = Log::new(&[Step::new("a", StepKind::Step), wait], limit);
        log.tick(20);
        log.claim();
        log.tick(70);
        log.commit();
        assert_eq!(log.tick(until - 1).state(), Waiting);
        assert_eq!(log.tick(until).state(), outcome);
    }
}

#[test]
fn an_ended_saga_holds_its_name_for_a_week_even_as_a_tombstone() {
    let mut log = Log::new(&[], None);
    for key in 0..10_002 {
        log.apply(start(key, "1"));
        log.apply(SagaRecord::Cancel(name(key)));
    }
    log.now = WEEK - 1;
    log.apply(SagaRecord::Tick);
    assert_eq!(log.apply(start(0, "1")), Effect::Saga(Ok(None)));
    assert_eq!(
        log.apply(start(0, "2")),
        Effect::Saga(Err(Refusal::OtherInput))
    );
    let table = log.state.sagas();
    assert_eq!((table.open(), table.tombstones().count()), (0, 2));
    assert!(rebuilt(table) == *table);
    log.now = WEEK;
    for _ in 0..40 {
        log.apply(SagaRecord::Tick);
    }
    assert!(log.state.sagas().kinds().is_empty());
    log.apply(start(0, "2"));
    assert_eq!(log.saga().state(), Running);
}
