//! Conversion of one stored saga.

use std::sync::Arc;

use bytes::Buf as _;
use triumvir_protocol::sagas::{
    Attempt, Binding, Child, ChildState, FailedAttempt, Heard, Move, Parent, Plan, Saga, SagaName,
    Signal, Tombstone, Wish,
};

use super::set;
use crate::v1::stored_saga as stored;
use crate::{WireError, ids, v1};

/// Without the hash of its name.
pub(super) const TOMBSTONE_BYTES: usize = 17;

pub(super) fn saga_wire(name: &str, saga: &Saga, plan: Option<usize>) -> v1::StoredSaga {
    let moves = saga.moves.iter().map(|one| stored::Move {
        step: one.step as u32,
        kind: v1::saga_event::Kind::from(one.kind).into(),
        at: one.at,
        txn: one.txn.map(ids::txn_bytes).unwrap_or_default(),
        failures: one.failures,
        result: one.result.as_deref().map(Into::into),
        skipped: one.skipped,
        worker: one.worker.as_deref().map(Into::into),
        repeats: one.repeats,
        heard_mark: one.heard.map(|heard| heard.mark),
        heard_repeats: one.heard.map_or(0, |heard| heard.repeats),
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
        next: saga.next.map(|at| at as u32),
        repeats: saga.repeats,
        run: saga.run,
        wake: saga.wake,
        postponed: saga.postponed,
        progress: saga.progress.as_deref().map(Into::into),
        inbox: saga.inbox.iter().map(signal_wire).collect(),
        seen: saga.seen.clone(),
        parent: saga.parent.as_ref().map(parent_wire),
        children: saga.children.iter().map(child_wire).collect(),
        is_history: saga.is_history,
        seed: saga.seed,
        replaces: saga.replaces.iter().flat_map(tombstone_bytes).collect(),
    }
}

pub(super) fn tombstone_bytes(tombstone: &Tombstone) -> impl Iterator<Item = u8> {
    let how = u8::from(tombstone.undone) | u8::from(tombstone.terminated) << 1;
    let numbers = [tombstone.input, tombstone.ended].map(u64::to_be_bytes);
    numbers.into_iter().flatten().chain([how])
}

pub(super) fn tombstone(mut bytes: &[u8]) -> Result<Tombstone, WireError> {
    if bytes.len() != TOMBSTONE_BYTES {
        return Err(WireError::Length {
            field: "tombstone",
            expected: TOMBSTONE_BYTES,
            found: bytes.len(),
        });
    }
    let (input, ended, how) = (bytes.get_u64(), bytes.get_u64(), bytes.get_u8());
    Ok(Tombstone {
        input,
        ended,
        undone: how & 1 != 0,
        terminated: how & 2 != 0,
    })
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
            then: v1::SagaThen::of(&attempt.then),
        }),
        beat: attempt.beat,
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

pub(super) fn saga(
    stored: v1::StoredSaga,
    plans: &[Arc<Plan>],
) -> Result<(SagaName, Saga), WireError> {
    let plan = |at| set("saga.plan", plans.get(at as usize).cloned());
    let saga = Saga {
        input: stored.input.into(),
        started: stored.started,
        starting: stored.starting.map(binding).transpose()?,
        plan: stored.plan.map(plan).transpose()?,
        at: stored.at as usize,
        back: stored.back,
        moves: stored
            .moves
            .into_iter()
            .map(made)
            .collect::<Result<_, _>>()?,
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
        next: stored.next.map(|at| at as usize),
        repeats: stored.repeats,
        run: stored.run,
        wake: stored.wake,
        postponed: stored.postponed,
        progress: stored.progress.map(Into::into),
        inbox: stored
            .inbox
            .into_iter()
            .map(signal)
            .collect::<Result<_, _>>()?,
        seen: stored.seen,
        parent: stored.parent.map(parent),
        children: stored.children.into_iter().map(child).collect(),
        is_history: stored.is_history,
        seed: stored.seed,
        replaces: (!stored.replaces.is_empty())
            .then(|| tombstone(&stored.replaces))
            .transpose()?,
    };
    Ok((SagaName(stored.name.into()), saga))
}

fn made(one: stored::Move) -> Result<Move, WireError> {
    let repeats = one.heard_repeats;
    Ok(Move {
        step: one.step as usize,
        kind: one.kind().into(),
        at: one.at,
        txn: ids::optional_txn("move.txn", &one.txn)?,
        failures: one.failures,
        result: one.result.map(Into::into),
        skipped: one.skipped,
        worker: one.worker.map(Into::into),
        repeats: one.repeats,
        heard: one.heard_mark.map(|mark| Heard { mark, repeats }),
    })
}

fn binding(stored: stored::Binding) -> Result<Binding, WireError> {
    Ok(Binding {
        txn: ids::txn("binding.txn", &stored.txn)?,
        committed: stored.committed,
    })
}

fn attempt(mut stored: stored::Attempt) -> Result<Attempt, WireError> {
    let then = stored.result.as_mut().and_then(|result| result.then.take());
    let result = |result: v1::StoredStepResult| {
        let digest = ids::digest("result.digest", &result.digest.unwrap_or_default());
        digest.map(|digest| (digest, result.value.into()))
    };
    Ok(Attempt {
        binding: binding(set("attempt.binding", stored.binding)?)?,
        until: stored.until,
        result: stored.result.map(result).transpose()?,
        by: stored.by.map(Into::into),
        then: then.map(Into::into).unwrap_or_default(),
        beat: stored.beat,
        began: stored.began,
    })
}

pub(super) fn signal_wire(signal: &Signal) -> stored::Signal {
    stored::Signal {
        name: signal.name.to_string(),
        value: signal.value.to_string(),
        id: signal.id,
        txn: signal.txn.map(binding_wire),
        start: signal.start.as_deref().map(Into::into),
    }
}

pub(super) fn signal(stored: stored::Signal) -> Result<Signal, WireError> {
    Ok(Signal {
        name: stored.name.into(),
        value: stored.value.into(),
        id: stored.id,
        txn: stored.txn.map(binding).transpose()?,
        start: stored.start.map(Into::into),
    })
}

fn parent_wire(parent: &Parent) -> stored::Parent {
    stored::Parent {
        name: parent.name.to_string(),
        depth: parent.depth,
        wish: wish_wire(parent.wish),
    }
}

fn parent(stored: stored::Parent) -> Parent {
    Parent {
        wish: wish(stored.wish()),
        name: SagaName(stored.name.into()),
        depth: stored.depth,
    }
}

fn child_wire(child: &Child) -> stored::Child {
    stored::Child {
        name: child.name.to_string(),
        step: child.step as u32,
        repeats: child.repeats,
        state: v1::saga_child::State::from(child.state).into(),
        value: child.value.as_deref().map(Into::into),
        joined: child.joined,
        recalled: child.recalled,
        told: wish_wire(child.told),
        past_pivot: child.state == ChildState::PastPivot,
    }
}

fn child(stored: stored::Child) -> Child {
    Child {
        state: match stored.past_pivot {
            true => ChildState::PastPivot,
            false => stored.state().into(),
        },
        told: wish(stored.told()),
        name: SagaName(stored.name.into()),
        step: stored.step as usize,
        repeats: stored.repeats,
        value: stored.value.map(Into::into),
        joined: stored.joined,
        recalled: stored.recalled,
    }
}

fn wish_wire(wish: Wish) -> i32 {
    i32::from(match wish {
        Wish::Hold => stored::Wish::Hold,
        Wish::Free => stored::Wish::Free,
        Wish::Undo => stored::Wish::Undo,
    })
}

fn wish(stored: stored::Wish) -> Wish {
    match stored {
        stored::Wish::Hold => Wish::Hold,
        stored::Wish::Free => Wish::Free,
        stored::Wish::Undo => Wish::Undo,
    }
}
