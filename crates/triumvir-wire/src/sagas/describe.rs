//! What callers are told about sagas.

use triumvir_protocol::sagas::{
    AHEAD_MILLIS, Ahead, Cancel, Child, FailedAttempt, Kind, Move, Plan, Saga, SagaName, SagaState,
    Sagas, Step, StepKind, Tombstone,
};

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
        SagaState::Terminated => v1::SagaState::Terminated,
    };
    let due = saga
        .step
        .retry_at
        .or(saga.wait_until())
        .or(saga.step.wake)
        .filter(|_| saga.stuck.is_none() && saga.ended.is_none());
    v1::SagaDescription {
        name: name.to_string(),
        state: state.into(),
        step: saga
            .current()
            .map(|step| step.name.to_string())
            .unwrap_or_default(),
        undo: saga.path.back,
        cause: saga.cause.as_deref().unwrap_or_default().into(),
        stuck: saga.stuck.as_ref().map_or("", |stuck| stuck.why()).into(),
        took_effect: Some(saga.step.took_effect),
        failures: saga.step.failures,
        error: saga
            .step
            .error
            .as_ref()
            .map(|(_, error)| error.to_string())
            .unwrap_or_default(),
        txn: saga
            .binding()
            .map(|bound| ids::txn_bytes(bound.txn))
            .unwrap_or_default(),
        key: saga
            .current()
            .map(|_| uuid(saga.key(name)))
            .unwrap_or_default(),
        started_millis: saga.started,
        ended_millis: saga.ended.unwrap_or_default(),
        due_millis: due.unwrap_or_default(),
        cancel: cancel(saga).into(),
        restored: saga.restored,
        reached: saga
            .reached()
            .iter()
            .map(|step| step.name.to_string())
            .collect(),
        worker: saga.worker().map(ToString::to_string).unwrap_or_default(),
        unheard: saga.unheard().map(ToString::to_string).collect(),
        visit: saga
            .current()
            .map_or(0, |_| visit(saga.path.current_repeats())),
        parent: saga
            .family
            .parent
            .as_ref()
            .map(|parent| parent.name.to_string()),
        finished: saga.is_through() && saga.ended.is_none(),
        ..v1::SagaDescription::default()
    }
}

fn cancel(saga: &Saga) -> v1::SagaCancel {
    match saga.cancel {
        None => v1::SagaCancel::Unspecified,
        Some(Cancel::Accepted) if saga.terminated => v1::SagaCancel::Unspecified,
        Some(Cancel::Accepted) if saga.is_cancel_uncertain() => v1::SagaCancel::Uncertain,
        Some(Cancel::Accepted) => v1::SagaCancel::Accepted,
        Some(Cancel::TooLate) => v1::SagaCancel::TooLate,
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
            visit: visit(one.repeats),
            worker: one.worker.as_deref().unwrap_or_default().into(),
        })
    };
    let failed = |one: &FailedAttempt| {
        Some(v1::FailedAttempt {
            step: saga.steps().get(one.step)?.name.to_string(),
            undo: one.undo,
            number: one.number,
            txn: ids::txn_bytes(one.txn),
            worker: one.worker.to_string(),
            began_millis: one.began,
            ended_millis: one.ended,
            error: one.error.to_string(),
            traceback: one.traceback.as_deref().unwrap_or_default().into(),
        })
    };
    let child = |one: &Child| {
        Some(v1::SagaChild {
            name: one.name.to_string(),
            step: saga.steps().get(one.step)?.name.to_string(),
            visit: visit(one.repeats),
            state: v1::saga_child::State::from(one.state).into(),
        })
    };
    let arrived = saga.mailbox.inbox.iter().filter(|one| one.txn.is_none());
    v1::SagaDescription {
        progress: saga.step.progress.as_deref().map(Into::into),
        queued: arrived
            .map(|one| v1::SagaValue::new(&one.name, &one.value))
            .collect(),
        children: saga.family.children.iter().filter_map(child).collect(),
        input: saga.input.to_string(),
        results: results(saga),
        signals: saga
            .mailbox
            .signals
            .iter()
            .map(|(wait, value)| v1::SagaValue::new(wait, value))
            .collect(),
        plan: saga.plan.as_deref().map(Into::into),
        timeline: saga.path.moves.iter().filter_map(event).collect(),
        failed: saga.failed.iter().filter_map(failed).collect(),
        ..summary(name, saga)
    }
}

/// A saga that ended long ago.
pub fn buried(name: &SagaName, tombstone: &Tombstone) -> v1::SagaDescription {
    let state = if tombstone.terminated {
        v1::SagaState::Terminated
    } else if tombstone.undone {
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
pub fn attempt(
    sagas: &Sagas,
    name: &SagaName,
    feature_level: u32,
    now: u64,
) -> Option<v1::SagaAttempt> {
    let saga = sagas.get(name)?;
    let attempt = saga.attempt.as_ref()?;
    let ahead_millis = if attempt.runs_ahead { AHEAD_MILLIS } else { 0 };
    let local = saga.is_at(StepKind::Local).then(|| v1::LocalAttempt {
        ahead: saga.ahead(name).into_iter().map(step_ahead).collect(),
        ahead_millis,
        at_millis: attempt.began,
        refusal_undoes: !saga.path.back && !saga.is_past_pivot(),
        close: saga.step.given_up.as_deref().map(Into::into),
        expired_before_millis: sagas.markers_expired_before(name.kind(), now),
    });
    let step_key = saga.path.back.then(|| uuid(saga.key_of(name, false)));
    Some(v1::SagaAttempt {
        txn: ids::txn_bytes(attempt.binding.txn),
        saga: name.to_string(),
        step: saga.current()?.name.to_string(),
        undo: saga.path.back,
        input: saga.input.to_string(),
        results: results(saga),
        key: uuid(saga.key(name)),
        timeout_millis: attempt.until.saturating_sub(now + ahead_millis).max(1),
        failures: saga.step.failures,
        lease_millis: saga.lease().unwrap_or_default(),
        step_key: step_key.unwrap_or_default(),
        given_up: saga.undoes_unknown(),
        local,
        traceparent: saga.trace.as_deref().unwrap_or_default().into(),
        feature_level,
        visit: visit(saga.path.current_repeats()),
        now_millis: now,
        progress: saga.step.progress.as_deref().map(Into::into),
        parent: saga
            .family
            .parent
            .as_ref()
            .map(|parent| parent.name.to_string()),
    })
}

fn step_ahead(one: Ahead) -> v1::StepAhead {
    v1::StepAhead {
        step: one.step.to_string(),
        key: uuid(one.key),
        refusal_undoes: one.refusal_undoes,
    }
}

/// Why new sagas do not get `plan` while `other` is declared. They would skip `step`, or it has a higher version.
pub fn objection(plan: &Plan, (other, step): (&Plan, Option<&Step>)) -> String {
    let names: Vec<_> = other.steps.iter().map(|step| &*step.name).collect();
    let (names, version) = (names.join(", "), other.version);
    match step.map(|step| &step.name) {
        None => format!("version {version} is declared, with the steps {names}"),
        Some(step) if version < plan.version => format!(
            "another service has the step {step} in its version {version}, and this plan lacks it: list it as elsewhere"
        ),
        Some(step) => format!(
            "another plan without a higher version has the steps {names}, and this one lacks {step} at that place"
        ),
    }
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
        terminated: kind.counts.terminated,
        failing: kind.failing as u64,
        unheard: kind.unheard as u64,
        unserved: 0,
        blocked: String::new(),
        held_by: String::new(),
        on_disk: kind.parked as u64,
        unclaimed_millis: next
            .map(|saga| now.saturating_sub(saga.step.due))
            .max()
            .unwrap_or_default(),
    }
}

fn visit(repeats: u32) -> u32 {
    repeats.saturating_add(1)
}

fn results(saga: &Saga) -> Vec<v1::SagaValue> {
    saga.results()
        .map(|(step, value)| v1::SagaValue::new(step, value))
        .collect()
}

/// Some APIs take only UUIDs of version 4.
fn uuid(key: u128) -> String {
    uuid::Builder::from_random_bytes(key.to_be_bytes())
        .into_uuid()
        .to_string()
}
