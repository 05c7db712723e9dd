//! The workers that wait for an attempt, and which saga each gets.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Claimant, Offer, SagaName, SagaRecord, StepKind, Task, Then};
use triumvir_wire::sagas::{StepCode, TIMEOUT_DEFAULT, Worker, attempt};
use triumvir_wire::{Code, v1};

use super::plans::why_not;
use super::throttle::Throttle;
use super::{WAITERS_MAX, has_plan_level};
use crate::owner::context::Context;
use crate::state::sagas::WorkerCall;

/// These random bits of an attempt's id are the nonce of its claim. So every leader recognises a retried claim.
const NONCE: u128 = (1 << 62) - 1;

#[derive(Default)]
pub(super) struct Workers {
    /// By their code, in the order in which they came.
    idle: BTreeMap<Arc<Worker>, VecDeque<WorkerCall>>,
    /// Those that want the step after this attempt. A client may send its commit to several replicas, and read any answer,
    /// so each copy stays here until the step's claim is applied.
    following: BTreeMap<TxnId, Vec<WorkerCall>>,
    /// One of them came with no time left.
    has_impatient: bool,
    throttle: Throttle,
    /// What sagas will need after the records of this round. A claim after a wrong guess binds nothing.
    expected: Vec<(SagaName, Option<Task>)>,
    /// The same for those that follow, with their calls.
    followed: Vec<(Found, WorkerCall)>,
    /// Who has got which attempt from this leader.
    holding: BTreeMap<TxnId, Arc<Worker>>,
}

/// A saga, and what a worker has for it: the offer, and the step that the claim may get.
type Found = (SagaName, Offer, Option<(Arc<str>, StepCode)>);

/// A worker whose claim is proposed.
pub(super) struct Assigned {
    call: WorkerCall,
    name: SagaName,
    txn: TxnId,
}

impl Workers {
    /// Returns the attempt that an earlier try of this claim has got, if there is one.
    pub(super) fn on_call(&mut self, cx: &Context<'_>, call: WorkerCall) -> Option<TxnId> {
        let attempts = cx.decisions.sagas().attempts();
        let own = attempts.iter().find(|(txn, name)| {
            **txn == with_nonce(**txn, call.nonce) && *name.kind() == *call.worker.kind
        });
        if let Some((txn, name)) = own {
            self.holding.insert(*txn, call.worker.clone());
            answer(cx, call, Some(name));
            return Some(*txn);
        }
        if let Some(after) = call.after {
            // A call that is dropped here gets no attempt.
            if attempts
                .get(&after)
                .is_some_and(|name| *name.kind() == *call.worker.kind)
            {
                self.following.entry(after).or_default().push(call);
            }
        } else if self.idle.values().map(VecDeque::len).sum::<usize>() >= WAITERS_MAX {
            let _ = call.reply.send(Err(Code::Busy.into()));
        } else {
            // Nobody would read the answer to an earlier try.
            if let Some(earlier) = self.take_idle(&call) {
                answer(cx, earlier, None);
            }
            self.wait(call);
        }
        None
    }

    /// Takes the idle call that is another try of `call`.
    fn take_idle(&mut self, call: &WorkerCall) -> Option<WorkerCall> {
        let calls = self.idle.get_mut(&call.worker)?;
        calls.remove(calls.iter().position(|one| one.nonce == call.nonce)?)
    }

    fn wait(&mut self, call: WorkerCall) {
        self.has_impatient |= call.until <= Instant::now();
        self.idle
            .entry(call.worker.clone())
            .or_default()
            .push_back(call);
    }

    /// The saga that is started in this round will need a plan.
    pub(super) fn expect_start(&mut self, name: SagaName) {
        self.expected.push((name, None));
    }

    /// The record that commits `txn` is proposed. The claim of its saga's next step can share that round of Raft.
    pub(super) fn expect_next_step(&mut self, cx: &Context<'_>, txn: TxnId, then: Option<&Then>) {
        let mut copies = self.following.remove(&txn).unwrap_or_default();
        let Some((name, task)) = cx.decisions.need_after(txn, then, cx.clock.saga_millis()) else {
            return;
        };
        let found = copies
            .last()
            // Under a limit, the saga queues behind older ones.
            .filter(|call| !call.worker.is_limited(&task))
            .and_then(|call| offer(cx, &call.worker, &name, Some(&task)));
        let Some(found) = found else {
            return self.expected.push((name, Some(task)));
        };
        let is_claimed =
            self.throttle.is_reserved(&name) || self.followed.iter().any(|(one, _)| one.0 == name);
        if let Some(call) = copies.pop_if(|_| !is_claimed) {
            self.followed.push((found, call));
        }
        self.following.insert(txn, copies);
    }

    /// The claims to propose.
    pub(super) fn assign(&mut self, cx: &Context<'_>) -> Vec<(SagaRecord, Assigned)> {
        let mut claims = Vec::new();
        for (found, call) in self.followed.drain(..) {
            if is_free(cx, &self.throttle, &call.worker, &found) {
                claims.push(claim(cx, &mut self.throttle, found, call));
            }
        }
        // The longest wait wins. In a fixed order, broken code could take every attempt from the code that replaces it.
        let mut idle: Vec<_> = self.idle.iter_mut().collect();
        idle.sort_by_key(|(_, calls)| calls.front().map(|call| call.since));
        for (worker, calls) in idle {
            while !calls.is_empty()
                && let Some(found) = oldest(cx, worker, &self.throttle)
                    .or_else(|| expected(cx, &self.expected, worker, &self.throttle))
            {
                if let Some(call) = calls.pop_front().filter(|call| !call.reply.is_closed()) {
                    claims.push(claim(cx, &mut self.throttle, found, call));
                }
            }
        }
        claims
    }

    /// A claim was applied. Returns its attempt if the worker is gone, and has no lease that would lapse.
    pub(super) fn on_applied(
        &mut self,
        cx: &Context<'_>,
        Assigned { call, name, txn }: Assigned,
    ) -> Option<TxnId> {
        let saga = cx.decisions.sagas().attempted(txn);
        let step = saga.and_then(|saga| Some(&saga.current()?.name));
        self.throttle.on_applied(&name, &call.worker.kind, step);
        let copies = call.after.and_then(|after| self.following.remove(&after));
        let Some(saga) = saga else {
            // The saga has only got its plan, or something else has moved it.
            if call.after.is_none() {
                self.wait(call);
            }
            return None;
        };
        self.holding.insert(txn, call.worker.clone());
        let mut copies = copies.unwrap_or_default();
        copies.retain(|copy| copy.nonce == call.nonce);
        copies.extend(self.take_idle(&call));
        let mut is_heard = false;
        for call in copies.into_iter().chain([call]) {
            is_heard |= answer(cx, call, Some(&name));
        }
        (!is_heard && saga.lease().is_none()).then_some(txn)
    }

    /// The round's records are proposed.
    pub(super) fn end_round(&mut self, cx: &Context<'_>) {
        self.expected.clear();
        self.followed.clear();
        if std::mem::take(&mut self.has_impatient) {
            self.sweep(cx);
        }
    }

    /// Tells those whose time has passed that nothing is due.
    pub(super) fn sweep(&mut self, cx: &Context<'_>) {
        let (attempts, now) = (cx.decisions.sagas().attempts(), Instant::now());
        let is_over = |call: &WorkerCall| call.until <= now || call.reply.is_closed();
        self.following.retain(|_, copies| {
            copies.retain(|call| !is_over(call));
            !copies.is_empty()
        });
        self.throttle.sweep();
        self.holding.retain(|txn, _| attempts.contains_key(txn));
        self.idle.retain(|_, calls| {
            for call in std::mem::take(calls) {
                match is_over(&call) {
                    true => _ = answer(cx, call, None),
                    false => calls.push_back(call),
                }
            }
            !calls.is_empty()
        });
    }

    /// One waiting call for each code.
    pub(super) fn idle(&self) -> impl Iterator<Item = &WorkerCall> {
        self.idle.values().filter_map(VecDeque::back)
    }

    /// The code of those that have an attempt.
    pub(super) fn busy(&self) -> impl Iterator<Item = &Arc<Worker>> {
        self.holding.values()
    }
}

fn with_nonce(txn: TxnId, nonce: u64) -> TxnId {
    TxnId::from_u128(txn.as_u128() & !NONCE | u128::from(nonce) & NONCE)
}

/// Whether `worker` may claim this now.
fn is_free(
    cx: &Context<'_>,
    throttle: &Throttle,
    worker: &Worker,
    (name, _, code): &Found,
) -> bool {
    let is_allowed = |(step, code): &(_, StepCode)| throttle.allows(cx, worker, step, code.limit);
    !throttle.is_reserved(name) && code.as_ref().is_none_or(is_allowed)
}

fn claim(
    cx: &Context<'_>,
    throttle: &mut Throttle,
    (name, offer, code): Found,
    call: WorkerCall,
) -> (SagaRecord, Assigned) {
    let (step, code) = code.unzip();
    throttle.reserve(name.clone(), step);
    let txn = with_nonce(cx.clock.new_txn(), call.nonce);
    let record = SagaRecord::Claim {
        name: name.clone(),
        txn,
        offer,
        timeout: code.map_or(TIMEOUT_DEFAULT, |code| code.timeout),
        by: has_plan_level(cx).then(|| Claimant {
            policy: code.map(|code| code.policy).unwrap_or_default(),
            ..call.by.clone()
        }),
    };
    (record, Assigned { call, name, txn })
}

/// Answers with the attempt of the saga `name`, or with none. Returns whether the worker still waits.
fn answer(cx: &Context<'_>, call: WorkerCall, name: Option<&SagaName>) -> bool {
    let (sagas, Worker { kind, plan, .. }) = (cx.decisions.sagas(), &*call.worker);
    let notice = why_not(cx, kind, plan)
        .map(|why| format!("new sagas do not get this worker's plan: {why}"));
    let level = cx.decisions.feature_level();
    let mut attempt = name.and_then(|name| attempt(sagas, name, level, cx.clock.saga_millis()));
    if let Some(local) = attempt.as_mut().and_then(|one| one.local.as_mut()) {
        // Markers expire in real time, because other test servers may use the same table.
        local.expired_before_millis = local
            .expired_before_millis
            .saturating_sub(cx.clock.skipped());
    }
    let response = v1::ClaimResponse {
        attempt,
        notice: notice.unwrap_or_default(),
    };
    call.reply.send(Ok(response)).is_ok()
}

/// The oldest saga that needs what `worker` has.
fn oldest(cx: &Context<'_>, worker: &Worker, throttle: &Throttle) -> Option<Found> {
    let queues = &cx.decisions.sagas().kinds().get(&worker.kind)?.queues;
    let firsts = queues.iter().filter_map(|(need, queue)| {
        let first = queue.iter().find(|(_, name)| !throttle.is_reserved(name))?;
        let found = offer(cx, worker, &first.1, need.as_ref())?;
        is_free(cx, throttle, worker, &found).then_some((first, found))
    });
    firsts
        .min_by_key(|(first, _)| *first)
        .map(|(_, found)| found)
}

/// Like [`oldest`], among the sagas that are about to need something.
fn expected(
    cx: &Context<'_>,
    all: &[(SagaName, Option<Task>)],
    worker: &Worker,
    throttle: &Throttle,
) -> Option<Found> {
    let own = all.iter().filter(|(name, _)| *name.kind() == *worker.kind);
    let mut found = own.filter_map(|(name, need)| offer(cx, worker, name, need.as_ref()));
    found.find(|found| is_free(cx, throttle, worker, found))
}

/// What `worker` has for a saga that needs this code, or a plan.
fn offer(cx: &Context<'_>, worker: &Worker, name: &SagaName, need: Option<&Task>) -> Option<Found> {
    let plan = &worker.plan;
    let code = |task: &Task| Some((task.step.clone(), *worker.tasks.get(task)?));
    let (offer, code) = match need {
        Some(task) if task.kind == StepKind::Elsewhere => {
            let step = plan
                .step(&task.step)
                .filter(|step| step.kind != task.kind)?;
            (Offer::Step(step.clone()), code(&step.task(false)))
        }
        Some(task) => (Offer::Task(task.clone()), Some(code(task)?)),
        None => {
            let declared = cx.decisions.sagas().declared_for(&worker.kind);
            if plan.steps.is_empty() || declared.objection(cx.rules, plan).is_some() {
                return None;
            }
            let first = plan.steps.iter().find_map(|step| code(&step.task(false)));
            (Offer::Plan(plan.clone()), first)
        }
    };
    Some((name.clone(), offer, code))
}
