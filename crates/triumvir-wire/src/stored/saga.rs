//! Conversion of one stored saga.

use std::sync::Arc;

use bytes::Buf as _;
use triumvir_protocol::sagas::{
    Attempt, Binding, Cancel, Child, ChildState, CurrentStep, FailedAttempt, Family, Heard,
    Mailbox, Move, Parent, Path, Plan, Saga, SagaName, Signal, Stuck, Tombstone, Wish, released,
};

use super::set;
use crate::v1::stored_saga as stored;
use crate::{WireError, ids, v1};

/// Without the hash of its name.
pub(super) const TOMBSTONE_BYTES: usize = 17;

pub(super) fn saga_wire(name: &str, saga: &Saga, plan: Option<usize>) -> v1::StoredSaga {
    let error = saga.step.error.as_ref();
    let error = error.map(|(txn, error)| (ids::txn_bytes(*txn), error.to_string()));
    let (failed, error) = error.unwrap_or_default();
    let why = saga.stuck.as_ref().map(|stuck| &**stuck.why());
    let says_took_effect = why.is_some_and(released::says_took_effect);
    v1::StoredSaga {
        name: name.to_string(),
        input: saga.input.to_string(),
        started: saga.started,
        starting: saga.starting.map(binding_wire),
        plan: plan.map(|at| at as u32),
        at: saga.path.at as u32,
        back: saga.path.back,
        moves: saga.path.moves.iter().map(move_wire).collect(),
        signals: saga
            .mailbox
            .signals
            .iter()
            .map(|(wait, value)| v1::SagaValue::new(wait, value))
            .collect(),
        attempt: saga.attempt.as_deref().map(attempt_wire),
        failures: saga.step.failures,
        failed,
        error,
        retry_at: saga.step.retry_at,
        due: saga.step.due,
        called: saga.step.called,
        cause: saga.cause.as_deref().map(Into::into),
        stuck: why.map(Into::into),
        stuck_kind: stuck_kind(saga).map(Into::into),
        took_effect: Some(saga.step.took_effect).filter(|took| *took != says_took_effect),
        restored: saga.restored,
        ended: saga.ended,
        began: saga.step.began,
        lapses: saga.step.lapses,
        quiet: saga.step.quiet,
        given_up: saga.step.given_up.as_deref().map(Into::into),
        failed_attempts: saga.failed.iter().map(failed_wire).collect(),
        terminated: saga.terminated,
        next: saga.path.next.map(|at| at as u32),
        repeats: saga.path.repeats,
        run: saga.path.run,
        wake: saga.step.wake,
        postponed: saga.step.postponed,
        progress: saga.step.progress.as_deref().map(Into::into),
        inbox: saga.mailbox.inbox.iter().map(signal_wire).collect(),
        seen: saga.mailbox.seen.clone(),
        parent: saga.family.parent.as_ref().map(parent_wire),
        children: saga.family.children.iter().map(child_wire).collect(),
        is_history: saga.is_history,
        seed: saga.seed,
        has_missed: saga.mailbox.has_missed,
        may_have_acted: saga.step.may_have_acted,
        has_foreign_marker: saga.step.has_foreign_marker,
        reach: saga.step.reach,
        pinned: saga.pinned,
        cancel: i32::from(match saga.cancel {
            None => v1::SagaCancel::Unspecified,
            Some(Cancel::Accepted) => v1::SagaCancel::Accepted,
            Some(Cancel::TooLate) => v1::SagaCancel::TooLate,
        }),
        trace: saga.trace.as_deref().map(Into::into),
        replaces: saga.replaces.iter().flat_map(tombstone_bytes).collect(),
    }
}

fn move_wire(one: &Move) -> stored::Move {
    stored::Move {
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
    }
}

/// `None` if the sentences say it. So the bytes below feature level 11 are those that a release writes.
fn stuck_kind(saga: &Saga) -> Option<stored::StuckKind> {
    let stuck = saga.stuck.as_ref()?;
    let said = released::stuck(stuck.why().clone(), saga.step.given_up.as_deref());
    (*stuck != said).then_some(match stuck {
        Stuck::Damaged(_) => stored::StuckKind::Damaged,
        Stuck::GivenUp(_) => stored::StuckKind::GivenUp,
        Stuck::LateChild(_) => stored::StuckKind::LateChild,
        Stuck::Loop(_) => stored::StuckKind::Loop,
    })
}

fn stuck(stored: &v1::StoredSaga) -> Option<Stuck> {
    let why = stored.stuck.as_deref()?.into();
    Some(match stored.stuck_kind() {
        _ if stored.stuck_kind.is_none() => released::stuck(why, stored.given_up.as_deref()),
        stored::StuckKind::Damaged => Stuck::Damaged(why),
        stored::StuckKind::GivenUp => Stuck::GivenUp(why),
        stored::StuckKind::LateChild => Stuck::LateChild(why),
        stored::StuckKind::Loop => Stuck::Loop(why),
    })
}

fn current_step(stored: &v1::StoredSaga) -> Result<CurrentStep, WireError> {
    let failed = ids::optional_txn("saga.failed", &stored.failed)?;
    let says_took_effect = || released::says_took_effect(stored.stuck());
    Ok(CurrentStep {
        failures: stored.failures,
        error: failed.map(|txn| (txn, stored.error.as_str().into())),
        retry_at: stored.retry_at,
        due: stored.due,
        called: stored.called,
        began: stored.began,
        lapses: stored.lapses,
        quiet: stored.quiet,
        given_up: stored.given_up.as_deref().map(Into::into),
        wake: stored.wake,
        postponed: stored.postponed,
        may_have_acted: stored.may_have_acted,
        has_foreign_marker: stored.has_foreign_marker,
        reach: stored.reach,
        progress: stored.progress.as_deref().map(Into::into),
        took_effect: stored.took_effect.unwrap_or_else(says_took_effect),
    })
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
        progress_number: attempt.progress_number,
        runs_ahead: attempt.runs_ahead,
        passed: attempt.passed,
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
    let (step, stuck) = (current_step(&stored)?, stuck(&stored));
    let cancel = match stored.cancel() {
        v1::SagaCancel::Unspecified => None,
        v1::SagaCancel::Accepted | v1::SagaCancel::Uncertain => Some(Cancel::Accepted),
        v1::SagaCancel::TooLate => Some(Cancel::TooLate),
    };
    let (moves, inbox) = (stored.moves.into_iter(), stored.inbox.into_iter());
    let (signals, failures) = (
        stored.signals.into_iter(),
        stored.failed_attempts.into_iter(),
    );
    let saga = Saga {
        input: stored.input.into(),
        started: stored.started,
        starting: stored.starting.map(binding).transpose()?,
        plan: stored.plan.map(plan).transpose()?,
        path: Path {
            at: stored.at as usize,
            back: stored.back,
            moves: moves.map(made).collect::<Result<_, _>>()?,
            next: stored.next.map(|at| at as usize),
            repeats: stored.repeats,
            run: stored.run,
        },
        step,
        mailbox: Mailbox {
            signals: signals
                .map(|one| (one.name.into(), one.value.into()))
                .collect(),
            inbox: inbox.map(signal).collect::<Result<_, _>>()?,
            seen: stored.seen,
            has_missed: stored.has_missed,
        },
        family: Family {
            parent: stored.parent.map(parent),
            children: stored.children.into_iter().map(child).collect(),
        },
        attempt: stored.attempt.map(attempt).transpose()?.map(Box::new),
        cause: stored.cause.map(Into::into),
        stuck,
        restored: stored.restored,
        ended: stored.ended,
        failed: failures.map(failed).collect::<Result<_, _>>()?,
        terminated: stored.terminated,
        is_history: stored.is_history,
        seed: stored.seed,
        pinned: stored.pinned,
        cancel,
        trace: stored.trace.map(Into::into),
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
        by: stored.by.map(TryInto::try_into).transpose()?,
        then: then.map(Into::into).unwrap_or_default(),
        beat: stored.beat,
        progress_number: stored.progress_number,
        runs_ahead: stored.runs_ahead,
        passed: stored.passed,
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
