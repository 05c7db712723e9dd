//! The workers that wait for an attempt, and which saga each gets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Claimant, Need, Plan, SagaName, SagaRecord, Task, Then};
use triumvir_wire::sagas::{StepCode, TIMEOUT_DEFAULT, Worker, attempt};
use triumvir_wire::{Code, v1};

use super::offers::{Found, find};
use super::plans::{Plans, why_not};
use super::quarantine::Quarantine;
use super::throttle::Throttle;
use super::{WAITERS_MAX, losses};
use crate::owner::context::Context;
use crate::state::sagas::{Wanted, WorkerCall};

/// These random bits of an attempt's id are the nonce of its claim. So every leader recognises a retried claim.
const NONCE: u128 = (1 << 62) - 1;
/// Operators see so many workers of each plan.
const NAMES_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Workers {
    /// By their code, in the order in which they came.
    idle: BTreeMap<Arc<Worker>, VecDeque<WorkerCall>>,
    /// Those that want the step after this attempt. A client may send its commit to several replicas, and read any answer,
    /// so each copy stays here until the step's claim is applied.
    following: BTreeMap<TxnId, Vec<WorkerCall>>,
    /// The one that has come with the start which is being admitted.
    pub(super) starter: Option<WorkerCall>,
    /// An idle one came with no time left.
    has_impatient: bool,
    throttle: Throttle,
    quarantine: Quarantine,
    /// What sagas will need after the records of this round. A claim after a wrong guess binds nothing.
    expected: Vec<(SagaName, Need)>,
    /// The same for those that follow, with their calls.
    followed: Vec<(Found, WorkerCall)>,
    /// Who has got which attempt from this leader.
    holding: BTreeMap<TxnId, Arc<Worker>>,
}

/// A worker whose claim is proposed.
pub(super) struct Assigned {
    call: WorkerCall,
    pub(super) name: SagaName,
    txn: TxnId,
    /// The attempt may become a run.
    pub(super) may_run_ahead: bool,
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
        if call.wants == Wanted::First {
            self.starter = Some(call);
        } else if let Wanted::After(after) = call.wants {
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
    pub(super) fn expect_start(&mut self, cx: &Context<'_>, plans: &Plans, name: SagaName) {
        let need = Need::default();
        let own = self.starter.take().and_then(|call| {
            let found = find(cx, plans, &call.worker, &name, &need)?;
            // It does not overtake a saga that waits for such a worker.
            let is_first = firsts(cx, plans, &call.worker, &self.throttle)
                .next()
                .is_none();
            (is_first && is_free(cx, &self.throttle, &call.worker, &found)).then_some((found, call))
        });
        match own {
            Some(own) => self.followed.push(own),
            None => self.expected.push((name, need)),
        }
    }

    /// The record that commits `txn` is proposed. The claim of its saga's next step can share that round of Raft.
    pub(super) fn expect_next_step(
        &mut self,
        cx: &Context<'_>,
        plans: &Plans,
        (txn, passed): (TxnId, &[Arc<str>]),
        then: Option<&Then>,
    ) {
        let mut copies = self.following.remove(&txn).unwrap_or_default();
        let Some((name, need)) = cx
            .decisions
            .need_after(txn, passed, then, cx.clock.saga_millis())
        else {
            return;
        };
        let found = copies
            .last()
            // Under a limit, the saga queues behind older ones.
            .filter(|call| need.task.iter().all(|task| !call.worker.is_limited(task)))
            .and_then(|call| find(cx, plans, &call.worker, &name, &need));
        let Some(found) = found else {
            return self.expected.push((name, need));
        };
        let is_claimed = self.throttle.is_reserved(&name)
            || self.followed.iter().any(|(one, _)| one.name == name);
        if let Some(call) = copies.pop_if(|_| !is_claimed) {
            self.followed.push((found, call));
        }
        self.following.insert(txn, copies);
    }

    /// The claims to propose.
    pub(super) fn assign(
        &mut self,
        cx: &Context<'_>,
        plans: &Plans,
    ) -> Vec<(SagaRecord, Assigned)> {
        self.quarantine.sweep(|txn| !cx.decisions.is_undecided(txn));
        let (mut claims, is_behind) = (Vec::new(), losses::database_behind(cx).is_some());
        let is_held = |worker: &Worker| is_behind && losses::is_affected(&worker.plan);
        for (found, call) in std::mem::take(&mut self.followed) {
            if !is_held(&call.worker) && is_free(cx, &self.throttle, &call.worker, &found) {
                claims.push(self.claim(cx, found, call));
            }
        }
        // The longest wait wins. In a fixed order, broken code could take every attempt from the code that replaces it.
        let mut idle = std::mem::take(&mut self.idle);
        let free = idle.iter_mut().filter(|(worker, _)| !is_held(worker));
        let mut queues: Vec<_> = free.map(|(_, calls)| calls).collect();
        queues.sort_by_key(|calls| calls.front().map(|call| call.since));
        for calls in queues {
            let mut at = 0;
            while let Some(call) = calls.get(at) {
                if let Some(found) = self.next_for(cx, plans, call) {
                    let call = calls.remove(at).filter(|call| !call.reply.is_closed());
                    claims.extend(call.map(|call| self.claim(cx, found, call)));
                } else if self.quarantine.restricts(&call.by.worker) {
                    at += 1;
                } else {
                    break;
                }
            }
        }
        self.idle = idle;
        claims
    }

    /// The oldest saga that `call` may get, or else one that is about to need it.
    fn next_for(&self, cx: &Context<'_>, plans: &Plans, call: &WorkerCall) -> Option<Found> {
        let worker = &*call.worker;
        let is_allowed = |found: &Found| {
            is_free(cx, &self.throttle, worker, found)
                && found
                    .risk
                    .is_none_or(|risk| self.quarantine.allows(&call.by.worker, risk))
        };
        let due = firsts(cx, plans, worker, &self.throttle).filter(|(.., found)| is_allowed(found));
        due.min_by_key(|(turn, ..)| *turn)
            .map(|(.., found)| found)
            .or_else(|| {
                let own = self.expected.iter().filter(|(name, _)| {
                    *name.kind() == *worker.kind && !self.throttle.is_reserved(name)
                });
                own.filter_map(|(name, need)| find(cx, plans, worker, name, need))
                    .find(is_allowed)
            })
    }

    fn claim(
        &mut self,
        cx: &Context<'_>,
        found: Found,
        call: WorkerCall,
    ) -> (SagaRecord, Assigned) {
        let (name, (step, code)) = (found.name, found.code.unzip());
        self.throttle.reserve(name.clone(), step);
        let txn = with_nonce(cx.clock.new_txn(), call.nonce);
        if let Some(risk) = found.risk {
            self.quarantine.add(call.by.worker.clone(), txn, risk);
        }
        let record = SagaRecord::Claim {
            name: name.clone(),
            txn,
            offer: found.offer,
            timeout: code.map_or(TIMEOUT_DEFAULT, |code| code.timeout),
            by: Some(Claimant {
                policy: code.map(|code| code.policy).unwrap_or_default(),
                deployed: Some(found.deployed),
                ahead: found.ahead,
                ..call.by.clone()
            }),
        };
        let may_run_ahead = found.ahead != 0;
        (
            record,
            Assigned {
                call,
                name,
                txn,
                may_run_ahead,
            },
        )
    }

    /// A claim was applied. Returns its attempt if the worker is gone, and has no lease that would lapse.
    pub(super) fn on_applied(
        &mut self,
        cx: &Context<'_>,
        Assigned {
            call, name, txn, ..
        }: Assigned,
    ) -> Option<TxnId> {
        let saga = cx.decisions.sagas().attempted(txn);
        let step = saga.and_then(|saga| Some(&saga.current()?.name));
        self.throttle.on_applied(&name, &call.worker.kind, step);
        let copies = match call.wants {
            Wanted::After(after) => self.following.remove(&after),
            Wanted::Any | Wanted::First => None,
        };
        let Some(saga) = saga else {
            self.quarantine.sweep(|own| own == txn);
            // The saga has only got its plan, or something else has moved it.
            if call.wants == Wanted::Any {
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

    /// The kinds and tasks for which a worker is free, and a limit is not.
    pub(super) fn throttled(
        &self,
        cx: &Context<'_>,
        plans: &Plans,
    ) -> BTreeSet<(Arc<str>, Option<Task>)> {
        let all = self.idle.keys().flat_map(|worker| {
            let held = firsts(cx, plans, worker, &self.throttle)
                .filter(|(.., found)| !is_free(cx, &self.throttle, worker, found));
            held.map(|(_, need, _)| (worker.kind.clone(), need.task.clone()))
        });
        all.collect()
    }

    /// The names of those with this plan that wait for an attempt, or have one.
    pub(super) fn names(&self, cx: &Context<'_>, kind: &str, plan: &Plan) -> Vec<String> {
        let has_it = |worker: &Worker| *worker.kind == *kind && *worker.plan == *plan;
        let idle = self
            .idle
            .iter()
            .filter(|(worker, _)| has_it(worker))
            .flat_map(|(_, calls)| calls);
        let busy = self.holding.iter().filter(|(_, worker)| has_it(worker));
        let busy = busy.filter_map(|(txn, _)| cx.decisions.sagas().attempted(*txn)?.worker());
        let names: BTreeSet<_> = idle
            .map(|call| &call.by.worker)
            .chain(busy)
            .filter(|name| !name.is_empty())
            .collect();
        names
            .into_iter()
            .take(NAMES_MAX)
            .map(ToString::to_string)
            .collect()
    }

    /// Whether a claim for this saga is proposed.
    pub(super) fn is_reserved(&self, name: &SagaName) -> bool {
        self.throttle.is_reserved(name)
    }

    /// Whether this leader has handed out the attempt.
    pub(super) fn knows(&self, txn: TxnId) -> bool {
        self.holding.contains_key(&txn)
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
    Found { name, code, .. }: &Found,
) -> bool {
    let is_allowed = |(step, code): &(_, StepCode)| throttle.allows(cx, worker, step, code.limit);
    !throttle.is_reserved(name) && code.as_ref().is_none_or(is_allowed)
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
    let saga = name.and_then(|name| sagas.get(name));
    if let Some(attempt) = attempt
        .as_mut()
        .filter(|_| saga.is_some_and(|saga| saga.step.reach > 0 && !saga.runs_ahead()))
    {
        // A lost run was an attempt at this step, too. So the worker reads the marker before it calls the function.
        attempt.failures = attempt.failures.max(1);
    }
    let response = v1::ClaimResponse {
        attempt,
        notice: notice.unwrap_or_default(),
    };
    call.reply.send(Ok(response)).is_ok()
}

/// What `worker` has for the first saga of each queue, with that saga's turn and need.
fn firsts<'a>(
    cx: &'a Context<'_>,
    plans: &'a Plans,
    worker: &'a Worker,
    throttle: &'a Throttle,
) -> impl Iterator<Item = (&'a (u64, SagaName), &'a Need, Found)> {
    let kind = cx.decisions.sagas().kinds().get(&worker.kind);
    kind.into_iter()
        .flat_map(|kind| &kind.queues)
        .filter_map(move |(need, queue)| {
            let first = queue.iter().find(|(_, name)| !throttle.is_reserved(name))?;
            Some((first, need, find(cx, plans, worker, &first.1, need)?))
        })
}
