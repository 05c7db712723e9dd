//! Pins the sentences of the releases, and shows that fields decide from feature level 11 on.

use triumvir_protocol::sagas::*;
use triumvir_protocol::{Effect, Record};

use super::{Log, name, two};

const OF_A_WORKER: &str = "too large. The step itself has taken effect";
const TOO_LONG: &str = "it has done 1,000 steps, or has 1 MiB of results, and has not passed a pivot: mark one, or use children";
const RESTLESS: &str = "it has repeated 10,000 steps in a row without a pause of a second or a signal: its loop may have no end";
const LATE: &str = "its child a/1 is late, and cannot be undone because it has passed its pivot. The join goes on when that child ends";

fn called(level: u32) -> Log {
    let mut log = Log::new(&two(StepKind::Call), None);
    log.by = Some(Claimant::default());
    log.state.apply(1, Record::FeatureLevel(level));
    log.claim();
    log
}

fn refuses_skip(log: &mut Log) -> bool {
    let skip = Skip {
        step: "a".into(),
        undo: false,
        result: None,
        because: "seen".into(),
        force: false,
        repeats: 0,
        goto: None,
    };
    log.apply(SagaRecord::Skip(name(0), skip)) == Effect::Saga(Err(Refusal::TookEffect))
}

#[test]
fn the_released_sentences_keep_their_meaning() {
    for (why, given_up, expected) in [
        (TOO_LONG, None, Stuck::Loop as fn(_) -> _),
        (RESTLESS, None, Stuck::Loop),
        (LATE, Some(LATE), Stuck::LateChild),
        (LATE, None, Stuck::Damaged),
        ("why", Some("why"), Stuck::GivenUp),
        ("why", Some("another"), Stuck::Damaged),
    ] {
        assert_eq!(released::stuck(why.into(), given_up), expected(why.into()));
    }
    assert_eq!(&*released::took_effect("too large"), OF_A_WORKER);
    assert!(released::says_took_effect(Record::cut(
        &released::took_effect(&"é".repeat(2000))
    )));
}

#[test]
fn from_level_11_a_later_reason_does_not_hide_that_a_step_took_effect() {
    for level in [10, 11] {
        let mut log = called(level);
        log.release(|_| Release::Fatal(OF_A_WORKER.into()));
        assert!(refuses_skip(&mut log));
        log.release(Release::Stuck);
        assert_eq!(refuses_skip(&mut log), level == 11);
    }
}

#[test]
fn from_level_11_a_call_whose_result_does_not_fit_took_effect() {
    for level in [10, 11] {
        let mut log = called(level);
        let (value, then) = ("1".repeat(DATA_MAX).into(), Then::default());
        log.apply(SagaRecord::Result {
            txn: log.txn,
            digest: None,
            value,
            then,
        });
        assert_eq!(refuses_skip(&mut log), level == 11);
    }
}

#[test]
fn from_level_11_a_worker_that_quotes_a_sentence_changes_nothing() {
    for level in [10, 11] {
        let mut log = called(level);
        log.release(|_| Release::Stuck(TOO_LONG.into()));
        log.apply(SagaRecord::Cancel(name(0)));
        assert_eq!(log.saga().state() == SagaState::Stuck, level == 11);
    }
}
