//! The leader's side of runs, in which a worker is ahead of the log.
//!
//! A call that reads or stops such a saga waits for the run's report. So it meets the saga where that really is, as it
//! would without runs. Safety does not depend on this, and the wait for a dead worker is short.

use std::sync::Arc;

use tokio::time::Instant;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{AHEAD_MILLIS, SagaName, SagaRecord};
use triumvir_wire::v1;

use super::ends::beaten;
use super::{AbortNotices, Proposed, Sagas, WAITERS_MAX};
use crate::owner::context::Context;
use crate::state::commit::Passed;
use crate::state::sagas::{Answer, SagaCall};

/// A call waits for no run that is older than so many milliseconds.
const PATIENCE: u64 = 10 * AHEAD_MILLIS;

/// The saga for whose run `call` would wait.
fn subject(call: &SagaCall) -> Option<&SagaName> {
    use SagaRecord::{Cancel, Move, Skip, Terminate};
    match call {
        SagaCall::Describe(name, until, _) if *until <= Instant::now() => Some(name),
        SagaCall::Change(change, _) => match &change.record {
            Cancel(name) | Terminate(name, _) | Skip(name, _) | Move(name) => Some(name),
            _ => None,
        },
        _ => None,
    }
}

impl Sagas {
    /// Returns `call` unless it must wait.
    pub(super) fn hold(&mut self, cx: &Context<'_>, call: SagaCall) -> Option<SagaCall> {
        let count = || self.held.values().map(Vec::len).sum::<usize>();
        match subject(&call).filter(|name| self.awaits_report(cx, name) && count() < WAITERS_MAX) {
            Some(name) => self.held.entry(name.clone()).or_default().push(call),
            None => return Some(call),
        }
        None
    }

    fn awaits_report(&self, cx: &Context<'_>, name: &SagaName) -> bool {
        let attempt = cx
            .decisions
            .sagas()
            .get(name)
            .and_then(|saga| saga.attempt.as_ref());
        let is_claimed = |one: &Proposed| matches!(one, Proposed::Claim(claim) if claim.may_run_ahead && claim.name == *name);
        attempt.is_some_and(|one| {
            one.runs_ahead && one.began.abs_diff(cx.clock.saga_millis()) < PATIENCE
        }) || self.workers.is_reserved(name) && self.proposed.iter().any(is_claimed)
    }

    /// Goes on with the calls whose wait is over.
    pub(crate) fn release_held(&mut self, cx: &mut Context<'_>, notices: &mut AbortNotices) {
        for (name, calls) in std::mem::take(&mut self.held) {
            match self.awaits_report(cx, &name) {
                true => _ = self.held.insert(name, calls),
                false => calls
                    .into_iter()
                    .for_each(|call| self.on_call(cx, notices, call)),
            }
        }
    }

    /// Puts a run's report before the record that ends its attempt.
    pub(super) fn propose_passed(&mut self, cx: &mut Context<'_>, txn: TxnId, passed: Passed) {
        if let Some(results) = passed {
            self.propose(cx, SagaRecord::Passed(txn, results), Proposed::Nobody);
        }
    }

    /// A run reports while its last step goes on.
    pub(super) fn on_passed(
        &mut self,
        cx: &mut Context<'_>,
        (kind, txn): (&str, TxnId),
        results: Vec<Arc<str>>,
        reply: Answer<v1::HeartbeatResponse>,
    ) {
        match self.leases.renew(cx, kind, vec![txn]).is_empty() {
            true => self.propose(
                cx,
                SagaRecord::Passed(txn, results),
                Proposed::Heartbeat(txn, reply),
            ),
            false => drop(reply.send(Ok(beaten(cx, None)))),
        }
    }
}
