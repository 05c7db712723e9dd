//! Sagas in the log and in snapshots.

use std::sync::Arc;

use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Digest, Effect, Horizon, Record, Rules, TxnId};
use triumvir_wire::stored::{
    decode_decisions, decode_records, encode_decisions, encode_records, shelf,
};

pub(crate) fn name(key: u64) -> SagaName {
    SagaName(format!("order/{key}").into())
}

pub(crate) fn start(key: u64, input: &str, txn: Option<TxnId>) -> SagaRecord {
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
        ..Plan::default()
    });
    let claim = |key, id, offer| SagaRecord::Claim {
        name: name(key),
        txn: txn(id),
        offer,
        timeout: 10,
        by: None,
    };
    let result = |id, digest| SagaRecord::Result {
        txn: txn(id),
        digest,
        value: "7".into(),
        then: Then::default(),
    };
    let skip = Skip {
        force: false,
        repeats: 0,
        goto: None,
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
        SagaRecord::Release(txn(1), Release::Error("late".into()), None),
        SagaRecord::Tick,
        claim(1, 2, Offer::Task(charge.task(false))),
        result(2, None),
        claim(1, 3, Offer::Task(ship.task(false))),
        result(3, Some(Digest([3; 32]))),
        SagaRecord::Cancel(name(1)),
        SagaRecord::Release(txn(3), Release::Refused("no".into()), None),
        claim(1, 4, Offer::Task(charge.task(true))),
        SagaRecord::Release(txn(4), Release::Stuck("half".into()), None),
        SagaRecord::Retry(name(1)),
        SagaRecord::Skip(name(1), skip),
        start(3, "3", None),
        claim(3, 5, Offer::Plan(plan)),
    ]
}

fn records_with_terms() -> Vec<SagaRecord> {
    let txn = TxnId::at_millis;
    let charge = Step {
        undo: true,
        ..Step::new("charge", StepKind::Call)
    };
    let book = Step::new("book", StepKind::Local);
    let plan = Arc::new(Plan {
        steps: vec![book.clone(), Step::new("charge", StepKind::Elsewhere)],
        within: None,
        version: 2,
        retired: vec![Step::new("mail", StepKind::Step)],
        history: None,
    });
    let policy = Policy {
        attempts: Some(1),
        deadline: Some(2),
        pause: Some(3),
        pause_max: Some(4),
    };
    let claim = |key, id, offer| SagaRecord::Claim {
        name: name(key),
        txn: txn(id),
        offer,
        timeout: 60_000,
        by: Some(Claimant {
            ahead: 0,
            deployed: None,
            worker: "shop:7".into(),
            lease: Some(2000),
            policy,
        }),
    };
    let declare = |kind: &str| SagaRecord::Declare {
        kind: kind.into(),
        plan: plan.clone(),
        keep: true,
    };
    vec![
        declare("order"),
        declare("bill"),
        SagaRecord::Withdraw("bill".into(), plan.clone()),
        start(1, "{}", None),
        claim(1, 1, Offer::Plan(plan.clone())),
        SagaRecord::Result {
            txn: txn(1),
            digest: None,
            value: "7".into(),
            then: Then::default(),
        },
        claim(1, 2, Offer::Step(charge)),
        SagaRecord::Release(
            txn(2),
            Release::Fatal("no JSON".into()),
            Some("line 1\nline 2".into()),
        ),
        SagaRecord::Cancel(name(1)),
        start(2, "2", None),
        claim(2, 3, Offer::Plan(plan.clone())),
        SagaRecord::Release(txn(3), Release::Lapsed("silent".into()), None),
        claim(2, 4, Offer::Task(book.task(false))),
        start(3, "3", None),
        SagaRecord::Audited {
            by: "ann".into(),
            action: "terminate".into(),
            record: SagaRecord::Terminate(name(3), "by hand".into()).into(),
        },
    ]
}

fn plan_with_flows() -> Offer {
    let fork = Step {
        undo: true,
        ..Step::new("fork", StepKind::Call)
    };
    let mail = Step {
        signals: vec!["add".into()],
        ..Step::new("mail", StepKind::Wait)
    };
    let join = Step {
        joins: true,
        ..Step::new("join", StepKind::Wait)
    };
    Offer::Plan(Arc::new(Plan {
        steps: vec![fork, mail, join, Step::new("ship", StepKind::Step)],
        history: Some("archive".into()),
        ..Plan::default()
    }))
}

#[expect(clippy::too_many_lines, reason = "one record of each kind")]
fn records_with_flows() -> Vec<SagaRecord> {
    let txn = TxnId::at_millis;
    let again = |id, step, kind| claim(1, id, Offer::Task(Step::new(step, kind).task(false)));
    let result = |id, digest, goto, wake, children: &[u64]| {
        let children = children
            .iter()
            .map(|key| (name(*key), "5".into()))
            .collect();
        let then = Then {
            goto: Some(goto),
            wake,
            children,
        };
        SagaRecord::Result {
            txn: txn(id),
            digest,
            value: "7".into(),
            then,
        }
    };
    let send = |key, id, txn: Option<TxnId>| {
        let txn = txn.map(|txn| Binding {
            txn,
            committed: false,
        });
        let signal = Signal {
            start: None,
            name: "add".into(),
            value: "3".into(),
            id,
            txn,
        };
        SagaRecord::Send {
            name: name(key),
            signal,
            start: Some("1".into()),
        }
    };
    let (nightly, to) = (SagaName("order/nightly".into()), |step: &str| {
        Goto::Step(step.into())
    });
    let seen = Schedule {
        cron: "0 2 * * *".into(),
        zone: "UTC".into(),
        input: "2".into(),
        next: Some(5),
        ..Schedule::default()
    };
    let skip = Skip {
        step: "fork".into(),
        undo: false,
        result: Some("8".into()),
        because: "seen".into(),
        force: false,
        repeats: 1,
        goto: Some(to("ship")),
    };
    vec![
        send(1, 11, None),
        claim(1, 1, plan_with_flows()),
        SagaRecord::Heartbeat(
            txn(1),
            Some(Progress {
                value: "40".into(),
                number: 0,
            }),
        ),
        result(1, None, to("fork"), Some(Wake::At(1)), &[2, 3]),
        claim(2, 2, plan_with_flows()),
        result(2, None, Goto::End, None, &[]),
        SagaRecord::Cancel(name(3)),
        again(3, "fork", StepKind::Call),
        SagaRecord::Release(txn(3), Release::Later(500, Some("41".into())), None),
        SagaRecord::Skip(name(1), skip),
        again(4, "ship", StepKind::Step),
        send(1, 12, Some(txn(4))),
        result(
            4,
            Some(Digest([3; 32])),
            to("mail"),
            Some(Wake::After(9)),
            &[4],
        ),
        start(5, "\"a\"", None),
        claim(5, 5, plan_with_flows()),
        SagaRecord::Terminate(name(5), "say \"no\"".into()),
        SagaRecord::Schedule(nightly.clone(), Some(seen.clone())),
        SagaRecord::Fire {
            name: nightly,
            seen,
            saga: Some(name(6)),
            next: 9,
        },
        SagaRecord::Schedule(name(7), None),
        start(8, "8", None),
        claim(8, 8, plan_with_flows()),
        result(8, None, to("mail"), Some(Wake::After(86_400_000)), &[]),
    ]
}

/// The records that feature level 7 has brought, and the state after them.
pub(crate) fn level_7() -> (Vec<Record>, Decisions) {
    applied(records())
}

/// The same for level 8.
pub(crate) fn level_8() -> (Vec<Record>, Decisions) {
    applied(records_with_terms())
}

/// The same for level 9.
pub(crate) fn level_9() -> (Vec<Record>, Decisions) {
    applied(records_with_flows())
}

fn claim(key: u64, id: u64, offer: Offer) -> SagaRecord {
    SagaRecord::Claim {
        name: name(key),
        txn: TxnId::at_millis(id),
        offer,
        timeout: 60_000,
        by: Some(Claimant::default()),
    }
}

/// The same for level 11. The late report replaces the reason, so only the fields tell the state.
pub(crate) fn level_11() -> (Vec<Record>, Decisions) {
    let (value, number, txn) = ("40".into(), 7, TxnId::at_millis);
    let mut state = Decisions::default();
    state.apply(1, Record::FeatureLevel(11));
    let late = |id, why: &str| SagaRecord::Release(txn(id), Release::Stuck(why.into()), None);
    let started =
        (1..=3).flat_map(|key| [start(key, "1", None), claim(key, key, plan_with_flows())]);
    let records = started.chain([
        SagaRecord::Heartbeat(txn(1), Some(Progress { value, number })),
        SagaRecord::Release(txn(2), Release::TookEffect("too large".into()), None),
        SagaRecord::Release(txn(3), Release::Fatal("the same".into()), None),
    ]);
    let (records, mut state) = applied_to(state, records.collect());
    for record in [late(2, "leaked"), late(3, "the same")] {
        state.apply(1, Record::Saga(20_000, record));
    }
    (records, read_back(&state))
}

/// The same for level 12. The third saga is with a worker of another release.
pub(crate) fn level_12() -> (Vec<Record>, Decisions) {
    let mut state = Decisions::default();
    state.apply(1, Record::FeatureLevel(12));
    let steps = ["charge", "ship"].map(|name| Step::new(name, StepKind::Call));
    let plan = |version| {
        Arc::new(Plan {
            steps: steps.to_vec(),
            version,
            ..Plan::default()
        })
    };
    let mut longer = Plan::clone(&plan(2));
    longer.steps.insert(0, Step::new("log", StepKind::Call));
    let claim = |key, deployed| SagaRecord::Claim {
        name: name(key),
        txn: TxnId::at_millis(key),
        offer: Offer::Plan(plan(1)),
        timeout: 60_000,
        by: Some(Claimant {
            deployed: Some(deployed),
            ..Claimant::default()
        }),
    };
    let tagged = |once, trace: Option<&str>, record| {
        SagaRecord::Tagged(
            Tags {
                once,
                trace: trace.map(Into::into),
            },
            Box::new(record),
        )
    };
    let seen = Schedule {
        next: Some(5),
        overlap: Some(Overlap::Skip),
        catch_up: Some(1000),
        ..Schedule::default()
    };
    let records = vec![
        tagged(None, Some("00-1-2-01"), start(1, "1", None)),
        claim(1, Deployed::Same(list_of(&steps))),
        SagaRecord::Result {
            txn: TxnId::at_millis(1),
            digest: None,
            value: "1".into(),
            then: Then::default(),
        },
        start(2, "2", None),
        SagaRecord::Cancel(name(2)),
        SagaRecord::Erase(name(2)),
        start(3, "3", None),
        claim(3, Deployed::Other(longer.into())),
        tagged(Some(7), None, SagaRecord::Cancel(name(3))),
        SagaRecord::Declare {
            kind: "order".into(),
            plan: plan(2),
            keep: false,
        },
        SagaRecord::Move(name(1)),
        SagaRecord::Schedule(name(4), Some(seen.clone())),
        SagaRecord::Fire {
            name: name(4),
            seen,
            saga: Some(name(5)),
            next: 6,
        },
        SagaRecord::Pause(name(4), true),
    ];
    applied_to(state, records)
}

/// The keys and values of the rows of a waiting saga.
pub(crate) fn shelved() -> Vec<u8> {
    let (state, name) = (level_9().1, name(8));
    let saga = state.sagas().get(&name).unwrap();
    let own = (shelf::saga_key(&name), shelf::encode_saga(saga));
    assert_eq!(shelf::decode_saga(&own.1).unwrap(), *saga);
    let rows = shelf::index_rows(&name, saga).chain([own]);
    rows.flat_map(|(key, value)| [key, value.into()].concat())
        .collect()
}

fn applied(records: Vec<SagaRecord>) -> (Vec<Record>, Decisions) {
    applied_to(Decisions::default(), records)
}

/// Every state on the way is read back.
pub(crate) fn applied_to(
    mut state: Decisions,
    records: Vec<SagaRecord>,
) -> (Vec<Record>, Decisions) {
    let records: Vec<_> = (1..)
        .zip(records)
        .map(|(at, record)| Record::Saga(at * 1000, record))
        .collect();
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
    for (records, mut state) in [
        level_7(),
        level_8(),
        level_9(),
        level_11(),
        crate::runs::level_15(),
        crate::refusals::level_18(),
    ] {
        assert_eq!(decode_records(&*encode_records(&records)).unwrap(), records);
        state.restore_after_loss(Horizon(TxnId::at_millis(10)));
        read_back(&state);
    }
}

#[test]
fn successors_and_children_past_their_pivot_are_read_back() {
    let replaces = Tombstone {
        input: 1,
        ended: 2,
        undone: true,
        terminated: false,
    };
    let mut saga = level_9().1.sagas().get(&name(1)).unwrap().clone();
    (saga.replaces, saga.family.children[0].state) = (Some(replaces), ChildState::PastPivot);
    saga.path.moves[0].heard = Some(Heard {
        mark: 3,
        repeats: 4,
    });
    assert_eq!(
        shelf::decode_saga(&shelf::encode_saga(&saga)).unwrap(),
        saga
    );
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
