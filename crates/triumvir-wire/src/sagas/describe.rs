//! What callers are told about sagas.

use triumvir_protocol::sagas::{Kind, Move, Saga, SagaName, SagaState, Sagas, Tombstone};

use crate::{ids, v1};

/// A saga without its data.
pub fn summary(name: &SagaName, saga: &Saga) -> v1::SagaDescription {
    let state = match saga.state() {
        SagaState::Starting => v1::SagaState::Starting,
        SagaState::Running => v1::SagaState::Running,
        SagaState::Waiting => v1::SagaState::Waiting,
        SagaState::Undoing => v1::SagaState::Undoing,
        SagaState::Stuck => v1::SagaState::Stuck,
        SagaState::Done => v1::SagaState::Done,
        SagaState::Undone => v1::SagaState::Undone,
    };
    let due = saga
        .retry_at
        .or(saga.wait_until())
        .filter(|_| saga.stuck.is_none());
    v1::SagaDescription {
        name: name.to_string(),
        state: state.into(),
        step: saga
            .current()
            .map(|step| step.name.to_string())
            .unwrap_or_default(),
        undo: saga.back,
        cause: saga.cause.as_deref().unwrap_or_default().into(),
        stuck: saga.stuck.as_deref().unwrap_or_default().into(),
        failures: saga.failures,
        error: saga
            .error
            .as_ref()
            .map(|(_, error)| error.to_string())
            .unwrap_or_default(),
        txn: saga
            .binding()
            .map(|bound| ids::txn_bytes(bound.txn))
            .unwrap_or_default(),
        key: saga.current().map(|_| key(name, saga)).unwrap_or_default(),
        started_millis: saga.started,
        ended_millis: saga.ended.unwrap_or_default(),
        due_millis: due.unwrap_or_default(),
        restored: saga.restored,
        ..v1::SagaDescription::default()
    }
}

/// A whole saga.
pub fn description(name: &SagaName, saga: &Saga) -> v1::SagaDescription {
    let event = |one: &Move| {
        Some(v1::SagaEvent {
            step: saga.steps().get(one.step)?.name.to_string(),
            kind: v1::saga_event::Kind::from(one.kind).into(),
            at_millis: one.at,
            txn: one.txn.map(ids::txn_bytes).unwrap_or_default(),
            failures: one.failures,
            skipped: one.skipped,
        })
    };
    v1::SagaDescription {
        input: saga.input.to_string(),
        results: results(saga),
        signals: saga
            .signals
            .iter()
            .map(|(wait, value)| v1::SagaValue::new(wait, value))
            .collect(),
        plan: saga.plan.as_deref().map(Into::into),
        timeline: saga.moves.iter().filter_map(event).collect(),
        ..summary(name, saga)
    }
}

/// A saga that ended long ago.
pub fn buried(name: &SagaName, tombstone: &Tombstone) -> v1::SagaDescription {
    let state = if tombstone.undone {
        v1::SagaState::Undone
    } else {
        v1::SagaState::Done
    };
    v1::SagaDescription {
        name: name.to_string(),
        state: state.into(),
        undo: tombstone.undone,
        ended_millis: tombstone.ended,
        ..v1::SagaDescription::default()
    }
}

/// The attempt that is out, for its worker.
pub fn attempt(name: &SagaName, saga: &Saga, now: u64) -> Option<v1::SagaAttempt> {
    let attempt = saga.attempt.as_ref()?;
    Some(v1::SagaAttempt {
        txn: ids::txn_bytes(attempt.binding.txn),
        saga: name.to_string(),
        step: saga.current()?.name.to_string(),
        undo: saga.back,
        input: saga.input.to_string(),
        results: results(saga),
        key: key(name, saga),
        timeout_millis: attempt.until.saturating_sub(now).max(1),
        failures: saga.failures,
    })
}

/// The numbers of one kind.
pub fn kind(sagas: &Sagas, name: &str, kind: &Kind, now: u64) -> v1::SagaKind {
    let count = |state| kind.states.get(&state).map_or(0, |count| *count as u64);
    let next = kind
        .queues
        .values()
        .filter_map(|queue| sagas.get(&queue.first()?.1));
    v1::SagaKind {
        name: name.into(),
        starting: count(SagaState::Starting),
        running: count(SagaState::Running),
        waiting: count(SagaState::Waiting),
        undoing: count(SagaState::Undoing),
        stuck: count(SagaState::Stuck),
        done: kind.counts.done,
        undone: kind.counts.undone,
        failing: kind.failing as u64,
        unclaimed_millis: next
            .map(|saga| now.saturating_sub(saga.due))
            .max()
            .unwrap_or_default(),
    }
}

fn results(saga: &Saga) -> Vec<v1::SagaValue> {
    saga.results()
        .map(|(step, value)| v1::SagaValue::new(step, value))
        .collect()
}

/// Some APIs take only UUIDs of version 4.
fn key(name: &SagaName, saga: &Saga) -> String {
    uuid::Builder::from_random_bytes(saga.key(name).to_be_bytes())
        .into_uuid()
        .to_string()
}
