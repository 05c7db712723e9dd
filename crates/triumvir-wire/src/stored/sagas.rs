//! Conversion of the sagas in a snapshot.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use prost::Message as _;
use triumvir_protocol::sagas::{
    Attempt, Binding, Counts, FailedAttempt, Move, Plan, Saga, SagaName, Sagas, Tombstone,
};

use super::{StoredError, saga_records, set};
use crate::v1::{stored_saga as stored, stored_sagas};
use crate::{WireError, ids, v1};

const TOMBSTONE_BYTES: usize = 33;

/// `None` if there is nothing to store.
pub(super) fn wire(table: &Sagas) -> Option<v1::StoredSagas> {
    let plans: Vec<_> = table.plans().collect();
    let open = table.all().iter().filter(|(_, saga)| saga.ended.is_none());
    let ended = table
        .ended()
        .iter()
        .filter_map(|name| table.all().get_key_value(name));
    // Room that is never written costs no memory, but growing would copy.
    let mut sagas = Vec::with_capacity(table.open_bytes() + 256 * table.all().len());
    for (name, saga) in open.chain(ended) {
        let plan = saga
            .plan
            .as_ref()
            .and_then(|plan| plans.binary_search(&plan).ok());
        saga_wire(name, saga, plan)
            .encode_length_delimited(&mut sagas)
            .expect("a vector grows");
    }
    let mut tombstones = Vec::new();
    for (name, tombstone) in table.tombstones() {
        tombstones.put_u128(name);
        tombstones.put_u64(tombstone.input);
        tombstones.put_u64(tombstone.ended);
        tombstones.put_u8(u8::from(tombstone.undone) | u8::from(tombstone.terminated) << 1);
    }
    let counts = table
        .kinds()
        .iter()
        .map(|(name, kind)| stored_sagas::Counts {
            kind: name.to_string(),
            done: kind.counts.done,
            undone: kind.counts.undone,
            committed: kind.counts.committed,
            refused: kind.counts.refused,
            failed: kind.counts.failed,
            terminated: kind.counts.terminated,
        });
    let declared = table.declared().iter().flat_map(|(kind, declared)| {
        let plans = declared.0.iter();
        plans.map(|(plan, keep)| saga_records::plan_wire(kind, plan, *keep))
    });
    (*table != Sagas::default()).then(|| v1::StoredSagas {
        now_millis: table.now(),
        plans: plans.iter().map(|plan| plan.as_ref().into()).collect(),
        sagas: sagas.into(),
        tombstones: tombstones.into(),
        counts: counts.collect(),
        declared: declared.collect(),
    })
}

pub(super) fn read(mut stored: v1::StoredSagas) -> Result<Sagas, StoredError> {
    let plans = stored
        .plans
        .iter()
        .map(|plan| Plan::try_from(plan).map(Arc::new));
    let plans = plans.collect::<Result<Vec<_>, _>>()?;
    let sagas = std::iter::from_fn(|| {
        let rest = &mut stored.sagas;
        rest.has_remaining().then(|| {
            Ok(saga(
                v1::StoredSaga::decode_length_delimited(rest)?,
                &plans,
            )?)
        })
    });
    let tombstones = stored.tombstones.chunks_exact(TOMBSTONE_BYTES);
    if let found @ 1.. = tombstones.remainder().len() {
        return Err(WireError::Length {
            field: "tombstone",
            expected: TOMBSTONE_BYTES,
            found,
        }
        .into());
    }
    let tombstones = tombstones.map(|mut bytes| {
        let (name, input, ended) = (bytes.get_u128(), bytes.get_u64(), bytes.get_u64());
        let how = bytes.get_u8();
        (
            name,
            Tombstone {
                input,
                ended,
                undone: how & 1 != 0,
                terminated: how & 2 != 0,
            },
        )
    });
    let counts = stored.counts.into_iter().map(|one| {
        let counts = Counts {
            done: one.done,
            undone: one.undone,
            committed: one.committed,
            refused: one.refused,
            failed: one.failed,
            terminated: one.terminated,
        };
        (one.kind.into(), counts)
    });
    let mut table = Sagas::restore::<StoredError>(stored.now_millis, sagas, tombstones, counts)?;
    for one in &stored.declared {
        table.declare(
            one.kind.as_str().into(),
            saga_records::plan(one)?,
            Some(one.keep),
        );
    }
    Ok(table)
}

fn saga_wire(name: &SagaName, saga: &Saga, plan: Option<usize>) -> v1::StoredSaga {
    let moves = saga.moves.iter().map(|one| stored::Move {
        step: one.step as u32,
        kind: v1::saga_event::Kind::from(one.kind).into(),
        at: one.at,
        txn: one.txn.map(ids::txn_bytes).unwrap_or_default(),
        failures: one.failures,
        result: one.result.as_deref().map(Into::into),
        skipped: one.skipped,
        worker: one.worker.as_deref().map(Into::into),
    });
    let error = saga
        .error
        .as_ref()
        .map(|(txn, error)| (ids::txn_bytes(*txn), error.to_string()));
    let (failed, error) = error.unwrap_or_default();
    v1::StoredSaga {
        name: name.to_string(),
        input: saga.input.to_string(),
        started: saga.started,
        starting: saga.starting.map(binding_wire),
        plan: plan.map(|at| at as u32),
        at: saga.at as u32,
        back: saga.back,
        moves: moves.collect(),
        signals: saga
            .signals
            .iter()
            .map(|(wait, value)| v1::SagaValue::new(wait, value))
            .collect(),
        attempt: saga.attempt.as_deref().map(attempt_wire),
        failures: saga.failures,
        failed,
        error,
        retry_at: saga.retry_at,
        due: saga.due,
        called: saga.called,
        cause: saga.cause.as_deref().map(Into::into),
        stuck: saga.stuck.as_deref().map(Into::into),
        restored: saga.restored,
        ended: saga.ended,
        began: saga.began,
        lapses: saga.lapses,
        quiet: saga.quiet,
        given_up: saga.given_up.as_deref().map(Into::into),
        failed_attempts: saga.failed.iter().map(failed_wire).collect(),
        terminated: saga.terminated,
    }
}

fn binding_wire(Binding { txn, committed }: Binding) -> stored::Binding {
    stored::Binding {
        txn: ids::txn_bytes(txn),
        committed,
    }
}

fn attempt_wire(attempt: &Attempt) -> stored::Attempt {
    let result = attempt.result.as_ref();
    stored::Attempt {
        binding: Some(binding_wire(attempt.binding)),
        until: attempt.until,
        result: result.map(|(digest, value)| v1::StoredStepResult {
            digest: Some(ids::digest_bytes(*digest)),
            value: value.to_string(),
        }),
        by: attempt.by.as_ref().map(Into::into),
        began: attempt.began,
    }
}

fn failed_wire(one: &FailedAttempt) -> stored::Failed {
    stored::Failed {
        step: one.step as u32,
        undo: one.undo,
        number: one.number,
        txn: ids::txn_bytes(one.txn),
        worker: one.worker.to_string(),
        began: one.began,
        ended: one.ended,
        error: one.error.to_string(),
        traceback: one.traceback.as_deref().map(Into::into),
    }
}

fn failed(one: stored::Failed) -> Result<FailedAttempt, WireError> {
    Ok(FailedAttempt {
        step: one.step as usize,
        undo: one.undo,
        number: one.number,
        txn: ids::txn("failed.txn", &one.txn)?,
        worker: one.worker.into(),
        began: one.began,
        ended: one.ended,
        error: one.error.into(),
        traceback: one.traceback.map(Into::into),
    })
}

fn saga(stored: v1::StoredSaga, plans: &[Arc<Plan>]) -> Result<(SagaName, Saga), WireError> {
    let plan = |at| set("saga.plan", plans.get(at as usize).cloned());
    let mut moves = Vec::with_capacity(stored.moves.len());
    for one in stored.moves {
        moves.push(Move {
            step: one.step as usize,
            kind: one.kind().into(),
            at: one.at,
            txn: ids::optional_txn("move.txn", &one.txn)?,
            failures: one.failures,
            result: one.result.map(Into::into),
            skipped: one.skipped,
            worker: one.worker.map(Into::into),
        });
    }
    let saga = Saga {
        input: stored.input.into(),
        started: stored.started,
        starting: stored.starting.map(binding).transpose()?,
        plan: stored.plan.map(plan).transpose()?,
        at: stored.at as usize,
        back: stored.back,
        moves,
        signals: stored
            .signals
            .into_iter()
            .map(|one| (one.name.into(), one.value.into()))
            .collect(),
        attempt: stored.attempt.map(attempt).transpose()?.map(Box::new),
        failures: stored.failures,
        error: ids::optional_txn("saga.failed", &stored.failed)?
            .map(|txn| (txn, stored.error.into())),
        retry_at: stored.retry_at,
        due: stored.due,
        called: stored.called,
        cause: stored.cause.map(Into::into),
        stuck: stored.stuck.map(Into::into),
        restored: stored.restored,
        ended: stored.ended,
        began: stored.began,
        lapses: stored.lapses,
        quiet: stored.quiet,
        given_up: stored.given_up.map(Into::into),
        failed: stored
            .failed_attempts
            .into_iter()
            .map(failed)
            .collect::<Result<_, _>>()?,
        terminated: stored.terminated,
    };
    Ok((SagaName(stored.name.into()), saga))
}

fn binding(stored: stored::Binding) -> Result<Binding, WireError> {
    Ok(Binding {
        txn: ids::txn("binding.txn", &stored.txn)?,
        committed: stored.committed,
    })
}

fn attempt(stored: stored::Attempt) -> Result<Attempt, WireError> {
    let result = |result: v1::StoredStepResult| {
        let digest = ids::digest("result.digest", &result.digest.unwrap_or_default());
        digest.map(|digest| (digest, result.value.into()))
    };
    Ok(Attempt {
        binding: binding(set("attempt.binding", stored.binding)?)?,
        until: stored.until,
        result: stored.result.map(result).transpose()?,
        by: stored.by.map(Into::into),
        began: stored.began,
    })
}
