//! Conversion of the records about sagas.

use std::sync::Arc;

use triumvir_protocol::sagas::{Offer, Plan, Progress, SagaName, SagaRecord, Step, Tags};
use triumvir_protocol::{Record, TxnId};

use super::saga::{signal, signal_wire};
use super::set;
use crate::v1::saga_record::{Audit, Claim, Empty, Fire, Heartbeat, Kind, Send, claim};
use crate::{WireError, ids, v1};

pub(super) fn wire(now_millis: u64, record: &SagaRecord) -> v1::SagaRecord {
    let (mut traceback, mut audit, mut inner) = (None, None, record);
    if let SagaRecord::Audited { by, action, record } = record {
        let (by, action) = (by.to_string(), action.to_string());
        (audit, inner) = (Some(Audit { by, action }), record);
    }
    if let SagaRecord::Release(_, _, at) = inner {
        traceback = at.as_deref().map(Into::into);
    }
    let tags = match inner {
        SagaRecord::Tagged(tags, _) => tags.clone(),
        _ => Tags::default(),
    };
    let (name, txn, kind) = kind_wire(inner);
    v1::SagaRecord {
        now_millis,
        name: name.map(ToString::to_string).unwrap_or_default(),
        txn: txn.map(ids::txn_bytes).unwrap_or_default(),
        kind: Some(kind),
        traceback,
        audit,
        once: tags.once,
        trace: tags.trace.as_deref().map(Into::into),
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each kind of record")]
fn kind_wire(record: &SagaRecord) -> (Option<&SagaName>, Option<TxnId>, Kind) {
    match record {
        SagaRecord::Start { name, input, txn } => {
            (Some(name), *txn, Kind::Start(input.to_string()))
        }
        SagaRecord::Claim {
            name,
            txn,
            offer,
            timeout,
            by,
        } => {
            let claim = Claim {
                timeout_millis: *timeout,
                offer: Some(offer_wire(offer)),
                by: by.as_ref().map(Into::into),
            };
            (Some(name), Some(*txn), Kind::Claim(claim))
        }
        SagaRecord::Result {
            txn,
            digest,
            value,
            then,
        } => {
            let (digest, value) = (digest.map(ids::digest_bytes), value.to_string());
            let then = v1::SagaThen::of(then);
            let result = v1::StoredStepResult {
                digest,
                value,
                then,
            };
            (None, Some(*txn), Kind::Result(result))
        }
        SagaRecord::Release(txn, how, _) => (None, Some(*txn), Kind::Release(how.into())),
        SagaRecord::Tick => (None, None, Kind::Tick(Empty {})),
        SagaRecord::Signal { name, wait, value } => {
            let signal = v1::SagaValue::new(wait, value);
            (Some(name), None, Kind::Signal(signal))
        }
        SagaRecord::Cancel(name) => (Some(name), None, Kind::Cancel(Empty {})),
        SagaRecord::Retry(name) => (Some(name), None, Kind::Retry(Empty {})),
        SagaRecord::Skip(name, skip) => (Some(name), None, Kind::Skip(skip.into())),
        SagaRecord::Terminate(name, why) => (Some(name), None, Kind::Terminate(why.to_string())),
        SagaRecord::Declare { kind, plan, keep } => {
            (None, None, Kind::Declare(plan_wire(kind, plan, *keep)))
        }
        SagaRecord::Withdraw(kind, plan) => {
            (None, None, Kind::Withdraw(plan_wire(kind, plan, false)))
        }
        SagaRecord::Audited { record, .. } | SagaRecord::Tagged(_, record) => kind_wire(record),
        SagaRecord::Move(name) => (Some(name), None, Kind::Move(Empty {})),
        SagaRecord::Erase(name) => (Some(name), None, Kind::Erase(Empty {})),
        SagaRecord::Pause(name, paused) => (Some(name), None, Kind::Pause(*paused)),
        SagaRecord::Passed(txn, results) => (None, Some(*txn), Kind::Passed(results[..].into())),
        SagaRecord::Send {
            name,
            signal,
            start,
        } => {
            let (signal, start) = (Some(signal_wire(signal)), start.as_deref().map(Into::into));
            (Some(name), None, Kind::Send(Send { signal, start }))
        }
        SagaRecord::Heartbeat(txn, progress) => {
            let number = progress.as_ref().map_or(0, |one| one.number);
            let progress = progress.as_ref().map(|one| one.value.to_string());
            (
                None,
                Some(*txn),
                Kind::Heartbeat(Heartbeat { progress, number }),
            )
        }
        SagaRecord::Schedule(name, Some(new)) => {
            (Some(name), None, Kind::Schedule((name, new).into()))
        }
        SagaRecord::Schedule(name, None) => (Some(name), None, Kind::Unschedule(Empty {})),
        SagaRecord::Fire {
            name,
            seen,
            saga,
            next,
        } => {
            let (seen, saga) = (
                Some((name, seen).into()),
                saga.as_ref().map(ToString::to_string),
            );
            (
                Some(name),
                None,
                Kind::Fire(Fire {
                    seen,
                    saga,
                    next: *next,
                }),
            )
        }
    }
}

fn offer_wire(offer: &Offer) -> claim::Offer {
    match offer {
        Offer::Plan(plan) => claim::Offer::Plan((&**plan).into()),
        Offer::Task(task) => claim::Offer::Task(v1::SagaStep {
            undo: task.undo,
            ..(&Step::new(&task.step, task.kind)).into()
        }),
        Offer::Step(step) => claim::Offer::Step(step.into()),
    }
}

pub(super) fn plan_wire(kind: &str, plan: &Plan, keep: bool) -> v1::StoredPlan {
    v1::StoredPlan {
        kind: kind.into(),
        plan: Some(plan.into()),
        keep,
    }
}

pub(super) fn plan(stored: &v1::StoredPlan) -> Result<Arc<Plan>, WireError> {
    Plan::try_from(set("declared.plan", stored.plan.as_ref())?).map(Arc::new)
}

pub(super) fn read(stored: v1::SagaRecord) -> Result<Record, WireError> {
    let name = SagaName(stored.name.into());
    let txn = ids::optional_txn("saga.txn", &stored.txn)?;
    let record = kind(name, txn, set("saga.kind", stored.kind)?, stored.traceback)?;
    let record = match (stored.once, stored.trace.map(Into::into)) {
        (None, None) => record,
        (once, trace) => SagaRecord::Tagged(Tags { once, trace }, record.into()),
    };
    let record = match stored.audit {
        None => record,
        Some(Audit { by, action }) => SagaRecord::Audited {
            by: by.into(),
            action: action.into(),
            record: record.into(),
        },
    };
    Ok(Record::Saga(stored.now_millis, record))
}

#[expect(clippy::too_many_lines, reason = "one arm for each kind of record")]
fn kind(
    name: SagaName,
    txn: Option<TxnId>,
    kind: Kind,
    traceback: Option<String>,
) -> Result<SagaRecord, WireError> {
    Ok(match kind {
        Kind::Start(input) => SagaRecord::Start {
            name,
            input: input.into(),
            txn,
        },
        Kind::Claim(claim) => SagaRecord::Claim {
            name,
            txn: set("saga.txn", txn)?,
            offer: match set("claim.offer", claim.offer)? {
                claim::Offer::Plan(plan) => Offer::Plan(Arc::new(Plan::try_from(&plan)?)),
                claim::Offer::Task(task) => Offer::Task(Step::try_from(&task)?.task(task.undo)),
                claim::Offer::Step(step) => Offer::Step(Step::try_from(&step)?),
            },
            timeout: claim.timeout_millis,
            by: claim.by.map(TryInto::try_into).transpose()?,
        },
        Kind::Result(result) => SagaRecord::Result {
            txn: set("saga.txn", txn)?,
            digest: result
                .digest
                .map(|digest| ids::digest("result.digest", &digest))
                .transpose()?,
            value: result.value.into(),
            then: result.then.map(Into::into).unwrap_or_default(),
        },
        Kind::Release(how) => {
            let traceback = traceback.map(Into::into);
            SagaRecord::Release(set("saga.txn", txn)?, how.try_into()?, traceback)
        }
        Kind::Move(_) => SagaRecord::Move(name),
        Kind::Erase(_) => SagaRecord::Erase(name),
        Kind::Pause(paused) => SagaRecord::Pause(name, paused),
        Kind::Passed(v1::SagaPassed { results }) => SagaRecord::Passed(
            set("saga.txn", txn)?,
            results.into_iter().map(Into::into).collect(),
        ),
        Kind::Tick(_) => SagaRecord::Tick,
        Kind::Signal(signal) => SagaRecord::Signal {
            name,
            wait: signal.name.into(),
            value: signal.value.into(),
        },
        Kind::Cancel(_) => SagaRecord::Cancel(name),
        Kind::Retry(_) => SagaRecord::Retry(name),
        Kind::Skip(skip) => SagaRecord::Skip(name, skip.into()),
        Kind::Terminate(why) => SagaRecord::Terminate(name, why.into()),
        Kind::Declare(one) => SagaRecord::Declare {
            plan: plan(&one)?,
            kind: one.kind.into(),
            keep: one.keep,
        },
        Kind::Withdraw(one) => SagaRecord::Withdraw(one.kind.as_str().into(), plan(&one)?),
        Kind::Send(send) => SagaRecord::Send {
            name,
            signal: signal(set("send.signal", send.signal)?)?,
            start: send.start.map(Into::into),
        },
        Kind::Heartbeat(Heartbeat { progress, number }) => {
            let progress = progress
                .map(Into::into)
                .map(|value| Progress { value, number });
            SagaRecord::Heartbeat(set("saga.txn", txn)?, progress)
        }
        Kind::Schedule(new) => SagaRecord::Schedule(name, Some(new.into())),
        Kind::Unschedule(_) => SagaRecord::Schedule(name, None),
        Kind::Fire(fire) => SagaRecord::Fire {
            name,
            seen: set("fire.seen", fire.seen)?.into(),
            saga: fire.saga.map(|saga| SagaName(saga.into())),
            next: fire.next,
        },
    })
}
