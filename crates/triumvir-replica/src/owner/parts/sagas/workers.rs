//! The workers that wait for an attempt, and which saga each gets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Offer, SagaName, SagaRecord, Sagas, Task};
use triumvir_wire::sagas::{TIMEOUT_DEFAULT, Worker, attempt};
use triumvir_wire::{Code, v1};

use super::WAITERS_MAX;
use crate::owner::context::Context;
use crate::state::sagas::WorkerCall;

/// These random bits of an attempt's id are the nonce of its claim. So every leader recognises a retried claim.
const NONCE: u128 = (1 << 62) - 1;

#[derive(Default)]
pub(super) struct Workers {
    /// By their code, in the order in which they came.
    idle: BTreeMap<Arc<Worker>, VecDeque<WorkerCall>>,
    /// One of them came with no time left.
    has_impatient: bool,
    /// The sagas for which a claim is proposed.
    reserved: BTreeSet<SagaName>,
    /// What sagas will need after the records of this round. A claim after a wrong guess binds nothing.
    pub(super) expected: Vec<(SagaName, Option<Task>)>,
}

/// A worker whose claim is proposed.
pub(super) struct Assigned {
    call: WorkerCall,
    name: SagaName,
    txn: TxnId,
}

impl Workers {
    pub(super) fn on_call(&mut self, cx: &Context<'_>, call: WorkerCall) {
        let mut attempts = cx.decisions.sagas().attempts().iter();
        let own = attempts.find(|(txn, name)| {
            **txn == with_nonce(**txn, call.nonce) && *name.kind() == *call.worker.kind
        });
        if let Some((_, name)) = own {
            answer(cx, call, name);
        } else if self.idle.values().map(VecDeque::len).sum::<usize>() >= WAITERS_MAX {
            let _ = call.reply.send(Err(Code::Busy.into()));
        } else {
            self.wait(call);
        }
    }

    fn wait(&mut self, call: WorkerCall) {
        self.has_impatient |= call.until <= Instant::now();
        self.idle
            .entry(call.worker.clone())
            .or_default()
            .push_back(call);
    }

    /// The claims to propose.
    pub(super) fn assign(&mut self, cx: &Context<'_>) -> Vec<(SagaRecord, Assigned)> {
        let (sagas, mut claims) = (cx.decisions.sagas(), Vec::new());
        for (worker, calls) in &mut self.idle {
            while !calls.is_empty()
                && let Some((name, offer, timeout)) = oldest(sagas, worker, &self.reserved)
                    .or_else(|| expected(&self.expected, worker, &self.reserved))
            {
                let Some(call) = calls.pop_front().filter(|call| !call.reply.is_closed()) else {
                    continue;
                };
                let txn = with_nonce(cx.clock.new_txn(), call.nonce);
                self.reserved.insert(name.clone());
                let record = SagaRecord::Claim {
                    name: name.clone(),
                    txn,
                    offer,
                    timeout,
                };
                claims.push((record, Assigned { call, name, txn }));
            }
        }
        claims
    }

    /// A claim was applied. Returns its attempt if the worker is gone.
    pub(super) fn on_applied(
        &mut self,
        cx: &Context<'_>,
        Assigned { call, name, txn }: Assigned,
    ) -> Option<TxnId> {
        self.reserved.remove(&name);
        if cx.decisions.sagas().attempts().get(&txn) == Some(&name) {
            return (!answer(cx, call, &name)).then_some(txn);
        }
        // The saga has only got its plan, or something else has moved it.
        self.wait(call);
        None
    }

    pub(super) fn answer_impatient(&mut self) {
        if std::mem::take(&mut self.has_impatient) {
            self.sweep();
        }
    }

    /// Tells those whose time has passed that nothing is due.
    pub(super) fn sweep(&mut self) {
        let now = Instant::now();
        self.idle.retain(|_, calls| {
            for call in std::mem::take(calls) {
                match call.until <= now || call.reply.is_closed() {
                    true => drop(call.reply.send(Ok(v1::ClaimResponse::default()))),
                    false => calls.push_back(call),
                }
            }
            !calls.is_empty()
        });
    }
}

fn with_nonce(txn: TxnId, nonce: u64) -> TxnId {
    TxnId::from_u128(txn.as_u128() & !NONCE | u128::from(nonce) & NONCE)
}

/// Returns whether the worker still waits.
fn answer(cx: &Context<'_>, call: WorkerCall, name: &SagaName) -> bool {
    let saga = cx.decisions.sagas().get(name);
    let attempt = saga.and_then(|saga| attempt(name, saga, cx.clock.millis()));
    call.reply.send(Ok(v1::ClaimResponse { attempt })).is_ok()
}

/// The oldest saga that needs what `worker` has, with the time for a first attempt.
fn oldest(
    sagas: &Sagas,
    worker: &Worker,
    reserved: &BTreeSet<SagaName>,
) -> Option<(SagaName, Offer, u64)> {
    let firsts = sagas
        .kinds()
        .get(&worker.kind)?
        .queues
        .iter()
        .filter_map(|(need, queue)| {
            let (offer, timeout) = offer(worker, need.as_ref())?;
            Some((
                queue.iter().find(|(_, name)| !reserved.contains(name))?,
                offer,
                timeout,
            ))
        });
    let ((_, name), offer, timeout) = firsts.min_by_key(|(first, ..)| *first)?;
    Some((name.clone(), offer, timeout))
}

/// Like [`oldest`], among the sagas that are about to need something.
fn expected(
    all: &[(SagaName, Option<Task>)],
    worker: &Worker,
    reserved: &BTreeSet<SagaName>,
) -> Option<(SagaName, Offer, u64)> {
    let mut own = all
        .iter()
        .filter(|(name, _)| *name.kind() == *worker.kind && !reserved.contains(name));
    own.find_map(|(name, need)| {
        offer(worker, need.as_ref()).map(|(offer, timeout)| (name.clone(), offer, timeout))
    })
}

/// What `worker` has for a saga that needs this code, or a plan.
fn offer(worker: &Worker, need: Option<&Task>) -> Option<(Offer, u64)> {
    Some(match need {
        Some(task) => (Offer::Task(task.clone()), *worker.tasks.get(task)?),
        None => {
            let plan = worker.plan.clone()?;
            let first = plan
                .steps
                .iter()
                .find_map(|step| worker.tasks.get(&step.task(false)));
            (Offer::Plan(plan), first.copied().unwrap_or(TIMEOUT_DEFAULT))
        }
    })
}
