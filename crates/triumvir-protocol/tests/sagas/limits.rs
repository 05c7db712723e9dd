//! The limits of loops, signals and children, and the exact times of timers.

use super::*;

fn go_to(step: &str, wake: Option<Wake>) -> Then {
    let goto = Some(Goto::Step(step.into()));
    Then {
        goto,
        wake,
        ..Then::default()
    }
}

fn children(keys: std::ops::Range<usize>) -> Then {
    let children = keys.map(|key| (name(key), NO_VALUE.into())).collect();
    Then {
        children,
        ..go_to("a", None)
    }
}

fn send(log: &mut Log, id: u64, value: &str) -> Effect {
    let signal = Signal {
        start: None,
        name: "add".into(),
        value: value.into(),
        id,
        txn: None,
    };
    log.apply(SagaRecord::Send {
        name: name(0),
        signal,
        start: None,
    })
}

fn with_worker(steps: &[Step]) -> Log {
    let by = Some(Claimant::default());
    Log {
        by,
        ..Log::new(steps, None)
    }
}

#[test]
fn a_loop_that_is_too_long_is_stuck_and_can_be_cancelled() {
    let mut log = with_worker(&two(StepKind::Call));
    while log.claim().is_some() {
        log.commit_with(go_to("a", None));
    }
    assert_eq!(
        (log.saga().state(), log.saga().path.at),
        (SagaState::Stuck, PATH_MAX)
    );
    log.apply(SagaRecord::Retry(name(0)));
    assert_eq!(log.saga().state(), SagaState::Stuck);
    log.apply(SagaRecord::Cancel(name(0)));
    assert_eq!(log.saga().state(), SagaState::Undone);
}

/// A worker sees only the latest results, and a local step has committed when the cluster hears of it.
#[test]
fn the_results_of_earlier_visits_refuse_no_step() {
    let (mut log, large) = (with_worker(&two(StepKind::Local)), "1".repeat(DATA_MAX - 1));
    while log.claim().is_some() {
        let (txn, value, then) = (log.txn, large.as_str().into(), go_to("a", None));
        log.apply(SagaRecord::Result {
            txn,
            digest: None,
            value,
            then,
        });
    }
    let saga = log.saga();
    assert_eq!(
        (saga.state(), saga.path.at, saga.step.failures),
        (SagaState::Stuck, 66, 0)
    );
    log.apply(SagaRecord::Cancel(name(0)));
    assert_eq!(log.saga().state(), SagaState::Undone);
}

#[test]
fn a_subscription_does_not_grow_and_is_charged_on_time() {
    let charge = Step {
        pivot: true,
        ..Step::new("a", StepKind::Call)
    };
    let (mut log, large) = (with_worker(&[charge]), "1".repeat(DATA_MAX - 10));
    for week in 0..2 * u64::from(RUN_MAX) {
        assert_eq!(log.tick(week * WEEK).state(), SagaState::Running);
        log.claim().unwrap();
        let (txn, then) = (log.txn, go_to("a", Some(Wake::After(WEEK))));
        log.apply(SagaRecord::Result {
            txn,
            digest: None,
            value: large.as_str().into(),
            then,
        });
        let saga = log.tick((week + 1) * WEEK - 1);
        assert_eq!(
            (saga.state(), saga.path.moves.len()),
            (SagaState::Waiting, 1)
        );
    }
}

#[test]
fn a_time_from_data_replaces_that_of_a_wait() {
    let wait = Step {
        within: Some(HOUR),
        ..Step::new("b", StepKind::Wait)
    };
    let mut log = with_worker(&[Step::new("a", StepKind::Call), wait]);
    log.claim();
    log.commit_with(go_to("b", Some(Wake::At(WEEK))));
    assert_eq!(log.tick(WEEK - 1).state(), SagaState::Waiting);
    assert_eq!(log.tick(WEEK).state(), SagaState::Undone);
}

#[test]
fn a_call_that_is_alive_is_not_stuck_after_twelve_hours() {
    let mut log = with_worker(&two(StepKind::Call));
    log.claim();
    log.now = 2 * CALL_RETRIED_FOR;
    log.apply(SagaRecord::Heartbeat(log.txn, None));
    assert_eq!(
        log.saga().attempt.as_ref().unwrap().until,
        log.now + TIMEOUT + 1000
    );
    log.release(Release::Error);
    log.tick(log.now + HOUR);
    log.claim().unwrap();
    log.apply(SagaRecord::Release(
        log.txn,
        Release::Later(WEEK, None),
        None,
    ));
    let saga = log.tick(log.now + WEEK);
    assert_eq!((saga.state(), saga.step.failures), (SagaState::Running, 0));
}

#[test]
fn a_full_queue_refuses_signals_and_does_not_stop_its_saga() {
    let wait = Step {
        signals: vec!["add".into()],
        ..Step::new("b", StepKind::Wait)
    };
    let steps = [
        Step::new("a", StepKind::Call),
        wait,
        Step::new("c", StepKind::Call),
    ];
    for (value, count) in [("1".to_owned(), QUEUED_MAX as u64), ("1".repeat(8192), 8)] {
        let mut log = with_worker(&steps);
        log.claim();
        (0..count).for_each(|id| assert_eq!(send(&mut log, id, &value), Effect::Saga(Ok(None))));
        assert_eq!(
            send(&mut log, count, &value),
            Effect::Saga(Err(Refusal::QueueFull))
        );
        assert_eq!(send(&mut log, 0, &value), Effect::Saga(Ok(None)));
        let (txn, then) = (log.txn, Then::default());
        log.apply(SagaRecord::Result {
            txn,
            digest: None,
            value: "7".into(),
            then,
        });
        assert_eq!(send(&mut log, count, &value), Effect::Saga(Ok(None)));
    }
}

#[test]
fn a_step_with_too_many_children_or_a_known_one_starts_none() {
    for (more, why) in [
        (CHILDREN_MAX..CHILDREN_MAX + 2, "1,000 children"),
        (7..8, "exists already: kind1/7"),
    ] {
        let mut log = with_worker(&two(StepKind::Call));
        log.claim();
        log.commit_with(children(1..CHILDREN_MAX));
        log.claim();
        log.commit_with(children(more));
        assert!(
            log.saga().stuck.as_ref().unwrap().why().contains(why),
            "{:?}",
            log.saga().stuck
        );
        assert_eq!(log.state.sagas().open(), CHILDREN_MAX);
        let (step, because) = ("a".into(), "seen".into());
        let skip = Skip {
            step,
            undo: false,
            result: None,
            because,
            force: true,
            repeats: 1,
            goto: None,
        };
        assert_eq!(
            log.apply(SagaRecord::Skip(name(0), skip)),
            Effect::Saga(Err(Refusal::TookEffect))
        );
        log.apply(SagaRecord::Cancel(name(0)));
        assert_eq!(log.state.sagas().open(), 0);
    }
}

#[test]
fn children_are_eight_levels_deep_at_most() {
    let mut log = with_worker(&two(StepKind::Call));
    for key in 0..9 {
        let (txn, offer) = (
            TxnId::at_millis(key as u64 + 1),
            Offer::Plan(log.plan.clone()),
        );
        log.apply(SagaRecord::Claim {
            name: name(key),
            txn,
            offer,
            timeout: TIMEOUT,
            by: log.by.clone(),
        });
        log.txn = txn;
        log.commit_with(children(key + 1..key + 2));
        assert_eq!(
            log.state.sagas().get(&name(key)).unwrap().stuck.is_some(),
            key == 8
        );
    }
    log.apply(SagaRecord::Cancel(name(0)));
    while log.state.sagas().has_due(0) {
        log.tick(0);
    }
    assert_eq!(log.state.sagas().open(), 0);
}
