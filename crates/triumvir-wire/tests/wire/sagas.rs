//! Sagas in the log and in snapshots.

use std::sync::Arc;

use triumvir_protocol::sagas::{
    Offer, Plan, Refusal, Release, SagaName, SagaRecord, Skip, Step, StepKind,
};
use triumvir_protocol::{Decisions, Digest, Effect, Horizon, Record, Rules, TxnId};
use triumvir_wire::stored::{decode_decisions, decode_records, encode_decisions, encode_records};

fn name(key: u64) -> SagaName {
    SagaName(format!("order/{key}").into())
}

fn start(key: u64, input: &str, txn: Option<TxnId>) -> SagaRecord {
    SagaRecord::Start {
        name: name(key),
        input: input.into(),
        txn,
    }
}

#[track_caller]
fn read_back(state: &Decisions) -> Decisions {
    let read = decode_decisions(&*encode_decisions(state), Rules::default()).unwrap();
    assert!(read == *state);
    read
}

fn records() -> Vec<SagaRecord> {
    let txn = TxnId::at_millis;
    let charge = Step {
        undo: true,
        ..Step::new("charge", StepKind::Call)
    };
    let nap = Step {
        within: Some(1),
        otherwise: Some("0".into()),
        ..Step::new("nap", StepKind::Wait)
    };
    let ship = Step {
        pivot: true,
        ..Step::new("ship", StepKind::Step)
    };
    let plan = Arc::new(Plan {
        steps: vec![charge.clone(), nap, ship.clone()],
        within: Some(60_000),
    });
    let claim = |key, id, offer| SagaRecord::Claim {
        name: name(key),
        txn: txn(id),
        offer,
        timeout: 10,
    };
    let result = |id, digest| SagaRecord::Result {
        txn: txn(id),
        digest,
        value: "7".into(),
    };
    let skip = Skip {
        step: "charge".into(),
        undo: true,
        result: Some("null".into()),
        because: "paid".into(),
    };
    vec![
        start(1, "{}", None),
        start(2, "2", Some(txn(9))),
        SagaRecord::Signal {
            name: name(1),
            wait: "nap".into(),
            value: "1".into(),
        },
        claim(1, 1, Offer::Plan(plan.clone())),
        SagaRecord::Release(txn(1), Release::Error("late".into())),
        SagaRecord::Tick,
        claim(1, 2, Offer::Task(charge.task(false))),
        result(2, None),
        claim(1, 3, Offer::Task(ship.task(false))),
        result(3, Some(Digest([3; 32]))),
        SagaRecord::Cancel(name(1)),
        SagaRecord::Release(txn(3), Release::Refused("no".into())),
        claim(1, 4, Offer::Task(charge.task(true))),
        SagaRecord::Release(txn(4), Release::Stuck("half".into())),
        SagaRecord::Retry(name(1)),
        SagaRecord::Skip(name(1), skip),
        start(3, "3", None),
        claim(3, 5, Offer::Plan(plan)),
    ]
}

/// The records that feature level 7 has brought, and the state after them. Every state on the way is read back.
pub(crate) fn level_7() -> (Vec<Record>, Decisions) {
    let records: Vec<_> = (1..)
        .zip(records())
        .map(|(at, record)| Record::Saga(at * 1000, record))
        .collect();
    let mut state = Decisions::default();
    for record in &records {
        assert!(
            matches!(state.apply(1, record.clone()), Effect::Saga(Ok(_))),
            "{record:?}"
        );
        read_back(&state);
    }
    (records, state)
}

#[test]
fn sagas_are_read_back() {
    let (records, mut state) = level_7();
    assert_eq!(decode_records(&*encode_records(&records)).unwrap(), records);
    state.restore_after_loss(Horizon(TxnId::at_millis(10)));
    read_back(&state);
}

#[test]
fn a_key_stays_taken_for_a_week() {
    let mut state = Decisions::default();
    for key in 0..10_002 {
        state.apply(1, Record::Saga(key, start(key, "1", None)));
        state.apply(1, Record::Saga(key, SagaRecord::Cancel(name(key))));
    }
    let (mut state, week) = (read_back(&state), 7 * 86_400_000);
    assert_eq!(state.sagas().tombstones().count(), 2);
    let mut apply = |record| state.apply(2, Record::Saga(week, record));
    apply(SagaRecord::Tick);
    assert_eq!(apply(start(0, "2", None)), Effect::Saga(Ok(None)));
    assert_eq!(apply(start(1, "1", None)), Effect::Saga(Ok(None)));
    assert_eq!(
        apply(start(1, "2", None)),
        Effect::Saga(Err(Refusal::OtherInput))
    );
    assert_eq!(state.sagas().open(), 1);
}
