//! What workers say about their attempts: a result, a release, or a heartbeat.

use std::collections::BTreeSet;

use triumvir_protocol::sagas::{Progress, Refusal, Release, SagaRecord, Then};
use triumvir_protocol::{Decision, RecordState, Reply, TxnId};
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, Code, v1};

use super::{AbortNotices, Proposed, Sagas, WAITERS_MAX, refusals};
use crate::owner::context::Context;
use crate::state::commit::{Commit, StepResult};
use crate::state::input::{Answered, Parts};
use crate::state::sagas::{Answer, ReleaseCall, permit};

impl Sagas {
    pub(super) fn on_release(&mut self, cx: &mut Context<'_>, call: ReleaseCall) {
        let record = SagaRecord::Release(call.txn, call.how, call.traceback);
        self.propose_passed(cx, call.txn, call.passed);
        self.propose(cx, record, Proposed::Release(call.reply));
    }

    /// A flood of starts leaves room for the answers of workers.
    pub(super) fn admit_worker(
        &self,
        cx: &Context<'_>,
        txn: TxnId,
        origin: &Origin,
    ) -> Result<(), ApiError> {
        if self.proposed.len() >= cx.config.inflight_max.saturating_add(WAITERS_MAX) {
            return Err(Code::Busy.into());
        }
        let saga = cx.decisions.sagas().attempts().get(&txn);
        saga.map_or(Ok(()), |name| permit(origin, "worker", name.kind()))
    }

    /// The stage of a commit that records a step's result. Returns the commit if its next stage is due.
    pub(crate) fn on_result(
        &mut self,
        cx: &mut Context<'_>,
        notices: &mut AbortNotices,
        call: Box<Commit>,
        StepResult {
            value,
            then,
            passed,
        }: StepResult,
    ) -> Option<Box<Commit>> {
        let (txn, digest) = (call.txn, call.digest());
        let is_undecided = cx.decisions.is_undecided(txn);
        let admitted = self
            .admit_worker(cx, txn, &call.origin)
            .and_then(|()| match is_undecided {
                true => self.check_room_for_children(cx, txn, &then),
                false => Ok(()),
            });
        if admitted.is_err() || !is_undecided && digest.is_none() {
            answer_result(cx, *call, admitted);
            return None;
        }
        if !is_undecided {
            return Some(call);
        }
        let before = passed.as_deref().unwrap_or_default();
        self.propose_passed(cx, txn, passed.clone());
        let checked =
            cx.decisions
                .check_result_after(txn, before, digest.is_some(), (&value, &then));
        let fails = checked.is_err_and(|(refusal, _)| {
            !matches!(refusal, Refusal::NotBound | Refusal::TransactionOver)
        });
        let checked = checked.map_err(|(refusal, culprit)| match culprit {
            "" => refusals::failure(&txn, refusal),
            culprit => refusals::failure(&culprit, refusal),
        });
        let record = |then| SagaRecord::Result {
            txn,
            digest,
            value,
            then,
        };
        if checked.is_ok() && digest.is_some() {
            // It only has to precede the record that commits the parts.
            self.propose(cx, record(then), Proposed::Nobody);
            cx.proposals.let_last_wait();
            return Some(call);
        }
        if fails {
            tell_databases(cx, notices, txn);
        }
        self.workers
            .expect_next_step(cx, &self.plans, (txn, before), Some(&then));
        self.propose(cx, record(then), Proposed::Result(call, checked));
        None
    }

    fn check_room_for_children(
        &self,
        cx: &Context<'_>,
        txn: TxnId,
        then: &Then,
    ) -> Result<(), ApiError> {
        let attempt = cx
            .decisions
            .sagas()
            .attempted(txn)
            .and_then(|saga| saga.attempt.as_ref());
        if attempt.is_none_or(|attempt| attempt.result.is_some()) {
            return Ok(());
        }
        let others = self.starting.len() + then.children.len().saturating_sub(1);
        let mut kinds = BTreeSet::new();
        for (name, _) in then
            .children
            .iter()
            .filter(|(name, _)| kinds.insert(name.kind()))
        {
            refusals::check_room(cx, name, Some(txn), others)?;
        }
        refusals::check_kinds(cx, &kinds, 2)
    }

    pub(super) fn on_heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        (kind, txn): (&str, TxnId),
        progress: Option<Progress>,
        reply: Answer<v1::HeartbeatResponse>,
    ) {
        if !self.leases.renew(cx, kind, vec![txn]).is_empty() {
            return drop(reply.send(Ok(beaten(cx, None))));
        }
        self.propose(
            cx,
            SagaRecord::Heartbeat(txn, progress),
            Proposed::Heartbeat(txn, reply),
        );
    }
}

/// The answer to a heartbeat of this attempt.
pub(super) fn beaten(cx: &Context<'_>, txn: Option<TxnId>) -> v1::HeartbeatResponse {
    let (sagas, now) = (cx.decisions.sagas(), cx.clock.saga_millis());
    let alive = txn.and_then(|txn| {
        let (name, saga) = sagas.attempts().get(&txn).zip(sagas.attempted(txn))?;
        let cancelled = saga.cancelled(cx.rules, sagas.declared_for(name.kind()), now);
        Some(v1::HeartbeatResponse {
            lost: false,
            cancelled: cancelled.map(Into::into),
            timeout_millis: saga.attempt.as_ref()?.until.saturating_sub(now),
        })
    });
    alive.unwrap_or(v1::HeartbeatResponse {
        lost: true,
        ..v1::HeartbeatResponse::default()
    })
}

/// An attempt that was taken back can still make its saga stuck. That needs the worker's permission, too.
pub(super) fn admit_late(
    cx: &Context<'_>,
    txn: TxnId,
    how: &Release,
    origin: &Origin,
) -> Result<(), ApiError> {
    if !matches!(how, Release::Stuck(_)) || origin.limited_client().is_none() {
        return Ok(());
    }
    let found = cx.decisions.sagas().saga_of(txn);
    found.map_or(Ok(()), |name| permit(origin, "worker", name.kind()))
}

/// Once `txn` is aborted, every database rolls back what its worker has prepared.
pub(super) fn tell_databases(cx: &mut Context<'_>, notices: &mut AbortNotices, txn: TxnId) {
    let all = cx.decisions.participants().iter();
    let databases = all.filter(|(_, known)| known.is_current() && !known.kind.prepare.is_empty());
    notices.on_call(cx, txn, databases.map(|(id, _)| *id).collect());
}

/// Answers a commit without parts by what the log says now, unless `checked` has what was wrong with it when it came.
pub(super) fn answer_result(cx: &Context<'_>, call: Commit, checked: Result<(), ApiError>) {
    let txn = call.txn;
    call.answer(match (checked, cx.decisions.record_state(txn)) {
        (Err(error), _) => Answered::Refused(error),
        (_, RecordState::Ended(ended))
            if ended.outcome == Decision::Abort || cx.decisions.is_committed_without_parts(txn) =>
        {
            Answered::Ended {
                ended,
                ended_otherwise: Parts::new(),
            }
        }
        (_, RecordState::Forgotten) => Answered::Reply(Reply::Expired),
        _ => Answered::Reply(Reply::IdInUse),
    });
}
