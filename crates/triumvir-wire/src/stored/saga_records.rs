//! Conversion of the records about sagas.

use std::sync::Arc;

use triumvir_protocol::Record;
use triumvir_protocol::sagas::{Offer, Plan, SagaName, SagaRecord, Step};

use super::set;
use crate::v1::saga_record::{Claim, Empty, Kind, claim};
use crate::{WireError, ids, v1};

pub(super) fn wire(now_millis: u64, record: &SagaRecord) -> v1::SagaRecord {
    let (name, txn, kind) = match record {
        SagaRecord::Start { name, input, txn } => {
            (Some(name), *txn, Kind::Start(input.to_string()))
        }
        SagaRecord::Claim {
            name,
            txn,
            offer,
            timeout,
        } => {
            let offer = Some(match offer {
                Offer::Plan(plan) => claim::Offer::Plan((&**plan).into()),
                Offer::Task(task) => claim::Offer::Task(
                    (&Step {
                        undo: task.undo,
                        ..Step::new(&task.step, task.kind)
                    })
                        .into(),
                ),
            });
            (
                Some(name),
                Some(*txn),
                Kind::Claim(Claim {
                    timeout_millis: *timeout,
                    offer,
                }),
            )
        }
        SagaRecord::Result { txn, digest, value } => {
            let (digest, value) = (digest.map(ids::digest_bytes), value.to_string());
            (
                None,
                Some(*txn),
                Kind::Result(v1::StoredStepResult { digest, value }),
            )
        }
        SagaRecord::Release(txn, how) => (None, Some(*txn), Kind::Release(how.into())),
        SagaRecord::Tick => (None, None, Kind::Tick(Empty {})),
        SagaRecord::Signal { name, wait, value } => (
            Some(name),
            None,
            Kind::Signal(v1::SagaValue::new(wait, value)),
        ),
        SagaRecord::Cancel(name) => (Some(name), None, Kind::Cancel(Empty {})),
        SagaRecord::Retry(name) => (Some(name), None, Kind::Retry(Empty {})),
        SagaRecord::Skip(name, skip) => (Some(name), None, Kind::Skip(skip.into())),
    };
    v1::SagaRecord {
        now_millis,
        name: name.map(ToString::to_string).unwrap_or_default(),
        txn: txn.map(ids::txn_bytes).unwrap_or_default(),
        kind: Some(kind),
    }
}

pub(super) fn read(stored: v1::SagaRecord) -> Result<Record, WireError> {
    let (name, txn) = (
        SagaName(stored.name.into()),
        ids::optional_txn("saga.txn", &stored.txn)?,
    );
    let record = match set("saga.kind", stored.kind)? {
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
            },
            timeout: claim.timeout_millis,
        },
        Kind::Result(result) => SagaRecord::Result {
            txn: set("saga.txn", txn)?,
            digest: result
                .digest
                .map(|digest| ids::digest("result.digest", &digest))
                .transpose()?,
            value: result.value.into(),
        },
        Kind::Release(how) => SagaRecord::Release(set("saga.txn", txn)?, how.try_into()?),
        Kind::Tick(_) => SagaRecord::Tick,
        Kind::Signal(signal) => SagaRecord::Signal {
            name,
            wait: signal.name.into(),
            value: signal.value.into(),
        },
        Kind::Cancel(_) => SagaRecord::Cancel(name),
        Kind::Retry(_) => SagaRecord::Retry(name),
        Kind::Skip(skip) => SagaRecord::Skip(name, skip.into()),
    };
    Ok(Record::Saga(stored.now_millis, record))
}
