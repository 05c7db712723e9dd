//! What workers say about their attempts: a result, a release, or a heartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;

use triumvir_protocol::sagas::{Refusal, Release, SagaRecord, Then};
use triumvir_protocol::{Decision, RecordState, Reply, TxnId};
use triumvir_transport::Origin;
use triumvir_wire::{Code, Failure, v1};

use super::{AbortNotices, Proposed, Sagas, WAITERS_MAX, has_plan_level, refusals};
use crate::owner::context::Context;
use crate::state::input::{Answered, Parts};
use crate::state::sagas::{Answer, ReleaseCall, ResultCall, permit};

impl Sagas {
    pub(super) fn on_release(&mut self, cx: &mut Context<'_>, call: ReleaseCall) {
        let record = match call.how {
            how if has_plan_level(cx) => SagaRecord::Release(call.txn, how, call.traceback),
            Release::Fatal(why) => SagaRecord::Release(call.txn, Release::Stuck(why), None),
            how => SagaRecord::Release(call.txn, how, None),
        };
        self.propose(cx, record, Proposed::Release(call.reply));
    }

    /// A flood of starts leaves room for the answers of workers.
    pub(super) fn admit_worker(
        &self,
        cx: &Context<'_>,
        txn: TxnId,
        origin: &Origin,
    ) -> Result<(), Failure> {
        if self.proposed.len() >= cx.config.inflight_max.saturating_add(WAITERS_MAX) {
            return Err(Code::Busy.into());
        }
        let saga = cx.decisions.sagas().attempts().get(&txn);
        saga.map_or(Ok(()), |name| permit(origin, "worker", name.kind()))
    }

    pub(super) fn on_result(
        &mut self,
        cx: &mut Context<'_>,
        notices: &mut AbortNotices,
        call: ResultCall,
    ) {
        let (txn, digest, value) = (call.txn, call.digest, call.value.clone());
        if !cx.decisions.is_undecided(txn) {
            return answer_result(cx, call, Ok(()));
        }
        if let Err(failure) = self.check_room_for_children(cx, txn, &call.then) {
            return drop(call.reply.send(Err(failure)));
        }
        let checked = cx
            .decisions
            .check_result(txn, digest.is_some(), (&value, &call.then));
        let fails = checked.is_err_and(|(refusal, _)| {
            !matches!(refusal, Refusal::NotBound | Refusal::TransactionOver)
        });
        let checked = checked.map_err(|(refusal, culprit)| match culprit {
            "" => refusals::failure(&txn, refusal),
            culprit => refusals::failure(&culprit, refusal),
        });
        let then = call.then.clone();
        let record = SagaRecord::Result {
            txn,
            digest,
            value,
            then,
        };
        if checked.is_ok() && digest.is_some() {
            // It only has to precede the record that commits the parts.
            self.propose(cx, record, Proposed::Nobody);
            cx.proposals.let_last_wait();
            return drop(call.reply.send(Ok(None)));
        }
        if fails {
            tell_databases(cx, notices, txn);
        }
        self.workers.expect_next_step(cx, txn, Some(&call.then));
        self.propose(cx, record, Proposed::Result(call, checked));
    }

    fn check_room_for_children(
        &self,
        cx: &Context<'_>,
        txn: TxnId,
        then: &Then,
    ) -> Result<(), Failure> {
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
        progress: Option<Arc<str>>,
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
    let (sagas, now) = (cx.decisions.sagas(), cx.clock.millis());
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
) -> Result<(), Failure> {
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

/// Answers by what the log says now. `checked` is what was wrong with the call when it came.
pub(super) fn answer_result(cx: &Context<'_>, call: ResultCall, checked: Result<(), Failure>) {
    let txn = call.txn;
    let answered = match cx.decisions.record_state(txn) {
        _ if call.digest.is_some() => None,
        RecordState::Ended(ended)
            if ended.outcome == Decision::Abort || cx.decisions.is_committed_without_parts(txn) =>
        {
            Some(Answered::Ended {
                ended: *ended,
                ended_otherwise: Parts::new(),
            })
        }
        RecordState::Forgotten => Some(Answered::Reply(Reply::Expired)),
        _ => Some(Answered::Reply(Reply::IdInUse)),
    };
    let _ = call.reply.send(checked.map(|()| answered));
}
