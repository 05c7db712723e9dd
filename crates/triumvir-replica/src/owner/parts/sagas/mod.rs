//! The leader's side of sagas: it proposes their records, and answers when these are applied. docs/internals/sagas.md has
//! the rules.

mod admission;
mod clock;
mod ends;
mod leases;
mod losses;
mod offers;
mod plans;
mod quarantine;
mod readers;
mod refusals;
mod runs;
mod schedules;
mod search;
mod throttle;
mod workers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use triumvir_protocol::sagas::{Refusal, Release, SagaName, SagaRecord, StepKind, Tags};
use triumvir_protocol::{AbortCause, Record, TxnId};
use triumvir_wire::{ApiError, sagas, v1};

use self::ends::{admit_late, answer_result, beaten, tell_databases};
use self::leases::Leases;
use self::plans::Plans;
use self::readers::Readers;
use self::workers::{Assigned, Workers};
use super::abort_notices::AbortNotices;
use super::audit;
use crate::owner::context::Context;
use crate::state::commit::Commit;
use crate::state::sagas::{Action, Answer, Change, ClockCall, SagaCall, WorkerCall};

/// How many workers may wait for an attempt, and how many callers for an end.
const WAITERS_MAX: usize = 10_000;
const LAPSED: &str = "the worker has not renewed its lease: it has died, is paused or blocked, or cannot reach the cluster";

/// The state of one leadership.
#[derive(Default)]
pub(crate) struct Sagas {
    /// One entry for each record that is proposed. A leader's records are applied in the order in which it proposes them.
    proposed: VecDeque<Proposed>,
    /// The new names among the starts there, each with its transaction.
    starting: BTreeMap<SagaName, Option<TxnId>>,
    /// The attempts that the leader takes back there.
    releasing: BTreeSet<TxnId>,
    /// How many Tick records are there.
    ticking: usize,
    /// The schedules that fire there.
    firing: BTreeSet<SagaName>,
    /// The next round notes what the limits hold back. At the tick itself, a rate may just have room again.
    has_ticked: bool,
    workers: Workers,
    plans: Plans,
    leases: Leases,
    readers: Readers,
    clock_calls: VecDeque<ClockCall>,
    /// The calls that wait for the report of a run.
    held: BTreeMap<SagaName, Vec<SagaCall>>,
}

/// Who waits for a record.
enum Proposed {
    Nobody,
    Tick,
    TakenBack(TxnId),
    Change(SagaName, Option<TxnId>, Answer<v1::SagaDescription>),
    Claim(Assigned),
    /// A plan is declared or withdrawn. An operator may wait for the list of its kind.
    Plan(plans::Key, Option<Answer<v1::SagaPlansResponse>>),
    Result(Box<Commit>, Result<(), ApiError>),
    Heartbeat(TxnId, Answer<v1::HeartbeatResponse>),
    Schedule(SagaName, Answer<v1::SagaSchedulesResponse>),
    Fire(SagaName),
    Release(Answer<()>),
}

impl Sagas {
    pub(crate) fn on_call(
        &mut self,
        cx: &mut Context<'_>,
        notices: &mut AbortNotices,
        call: SagaCall,
    ) {
        // A dropped reply tells the caller that this replica does not lead.
        let Some(call) = cx.leads().then(|| self.hold(cx, call)).flatten() else {
            return;
        };
        let txn = call.txn();
        match call {
            SagaCall::StartAndClaim(change, reply, claim) => {
                self.on_claim(cx, claim);
                self.on_call(cx, notices, SagaCall::Change(change, reply));
                self.workers.starter = None;
            }
            SagaCall::Passed(kind, txn, results, reply) => {
                self.on_passed(cx, (&kind, txn), results, reply)
            }
            SagaCall::Change(change, reply) => match self.admit(cx, &change) {
                Ok(()) => self.on_change(cx, notices, change, txn, reply),
                Err(failure) => drop(reply.send(Err(failure))),
            },
            SagaCall::Describe(name, until, reply) => {
                self.readers.on_call(cx, &self.plans, name, until, reply)
            }
            SagaCall::List(mut list, reply) => drop(reply.send(Ok(
                match search::go_on(cx, &self.plans, &mut list) {
                    true => ControlFlow::Break(search::page(cx, &self.plans, list, self.kinds(cx))),
                    false => ControlFlow::Continue(list),
                },
            ))),
            SagaCall::Plans(kind, forget, reply) => self.on_plans(cx, &kind, forget, reply),
            SagaCall::Schedules(kind, None, reply) => {
                drop(reply.send(Ok(schedules::list(cx, &kind))))
            }
            SagaCall::Schedules(_, Some(change), reply) => match self.admit(cx, &change) {
                Ok(()) => {
                    let record = audited(cx, change.record, change.audit);
                    self.propose(cx, record, Proposed::Schedule(change.name, reply));
                }
                Err(failure) => drop(reply.send(Err(failure))),
            },
            SagaCall::Heartbeat(kind, txn, progress, reply) => {
                self.on_heartbeat(cx, (&kind, txn), progress, reply)
            }
            SagaCall::Claim(call) => self.on_claim(cx, call),
            SagaCall::Renew(kind, txns, reply) => {
                drop(reply.send(Ok(self.leases.renew(cx, &kind, txns))));
            }
            SagaCall::AdvanceClock(call) => self.clock_calls.push_back(call),
            SagaCall::Release(call) => match self
                .admit_worker(cx, call.txn, &call.origin)
                .and_then(|()| admit_late(cx, call.txn, &call.how, &call.origin))
            {
                Ok(()) => self.on_release(cx, call),
                Err(failure) => drop(call.reply.send(Err(failure))),
            },
        }
    }

    /// The sagas for which a start or a signal in `txn` is proposed, and not applied yet.
    pub(crate) fn proposed_in(&self, txn: TxnId) -> impl Iterator<Item = &SagaName> {
        self.proposed.iter().filter_map(move |one| match one {
            Proposed::Change(name, Some(own), _) if *own == txn => Some(name),
            _ => None,
        })
    }

    /// The numbers of each kind.
    pub(crate) fn kinds(&self, cx: &Context<'_>) -> Vec<v1::SagaKind> {
        let (table, now) = (cx.decisions.sagas(), cx.clock.saga_millis());
        let kinds = table.kinds().iter().map(|(name, kind)| v1::SagaKind {
            unserved: self.plans.count_unserved(cx, name),
            blocked: self.plans.blocked(cx, name).unwrap_or_default(),
            held_by: losses::holding(cx, name)
                .as_deref()
                .unwrap_or_default()
                .to_owned(),
            ..sagas::kind(table, name, kind, now)
        });
        kinds.collect()
    }

    fn on_change(
        &mut self,
        cx: &mut Context<'_>,
        notices: &mut AbortNotices,
        Change {
            name,
            record,
            audit,
            tags,
        }: Change,
        txn: Option<TxnId>,
        reply: Answer<v1::SagaDescription>,
    ) {
        let out = cx
            .decisions
            .sagas()
            .get(&name)
            .and_then(|saga| saga.attempt.as_ref());
        if let (SagaRecord::Terminate(..), Some(attempt)) = (&record, out) {
            tell_databases(cx, notices, attempt.binding.txn);
        }
        let record = if tags == Tags::default() {
            record
        } else {
            SagaRecord::Tagged(tags, record.into())
        };
        let record = audited(cx, record, audit);
        self.propose(cx, record, Proposed::Change(name, txn, reply));
    }

    fn on_plans(
        &mut self,
        cx: &mut Context<'_>,
        kind: &Arc<str>,
        forget: Option<Action>,
        reply: Answer<v1::SagaPlansResponse>,
    ) {
        let mut gone = self.plans.gone(cx, kind);
        let Some(last) = gone.pop().filter(|_| forget.is_some()) else {
            return drop(reply.send(Ok(self.list_plans(cx, kind))));
        };
        let withdraw = |(kind, plan)| SagaRecord::Withdraw(kind, plan);
        for key in gone {
            self.propose_plan(cx, key.clone(), withdraw(key), None);
        }
        let record = audited(cx, withdraw(last.clone()), forget);
        self.propose_plan(cx, last, record, Some(reply));
    }

    fn list_plans(&self, cx: &Context<'_>, kind: &str) -> v1::SagaPlansResponse {
        self.plans
            .list(cx, kind, |kind, plan| self.workers.names(cx, kind, plan))
    }

    fn propose_plan(
        &mut self,
        cx: &mut Context<'_>,
        key: plans::Key,
        record: SagaRecord,
        reply: Option<Answer<v1::SagaPlansResponse>>,
    ) {
        self.plans.changing.insert(key.clone());
        self.propose(cx, record, Proposed::Plan(key, reply));
    }

    fn on_claim(&mut self, cx: &mut Context<'_>, call: WorkerCall) {
        if let Err(failure) = self.note_worker(cx, &call.worker, &call.by.worker) {
            return drop(call.reply.send(Err(failure)));
        }
        let kind = call.worker.kind.clone();
        if let Some(again) = self.workers.on_call(cx, call) {
            self.leases.renew(cx, &kind, vec![again]);
        }
    }

    /// Declares the plan of a worker that claims, before any saga gets it.
    fn note_worker(
        &mut self,
        cx: &mut Context<'_>,
        worker: &sagas::Worker,
        name: &Arc<str>,
    ) -> Result<(), ApiError> {
        if let Some((key, record)) = self.plans.on_claim(cx, worker, name)? {
            self.propose_plan(cx, key, record, None);
        }
        Ok(())
    }

    fn propose(&mut self, cx: &mut Context<'_>, record: SagaRecord, waiting: Proposed) {
        self.proposed.push_back(waiting);
        cx.proposals
            .extend([Record::Saga(cx.clock.saga_millis(), record)]);
    }

    /// A record about sagas was applied.
    pub(crate) fn on_applied(&mut self, cx: &mut Context<'_>, applied: Result<(), Refusal>) {
        match self.proposed.pop_front() {
            None | Some(Proposed::Nobody) => {}
            Some(Proposed::Tick) => self.ticking -= 1,
            Some(Proposed::TakenBack(txn)) => _ = self.releasing.remove(&txn),
            Some(Proposed::Change(name, _, reply)) => {
                self.starting.remove(&name);
                let applied = applied.map_err(|refusal| refusals::failure(&name, refusal));
                let _ =
                    reply.send(applied.and_then(|()| readers::describe(cx, &self.plans, &name)));
            }
            Some(Proposed::Claim(assigned)) => {
                if let Some(txn) = self.workers.on_applied(cx, assigned) {
                    self.take_back(
                        cx,
                        txn,
                        Release::Error("the worker has disconnected".into()),
                    );
                }
            }
            Some(Proposed::Plan(key, reply)) => {
                self.plans.changing.remove(&key);
                if let Some(reply) = reply {
                    let _ = reply.send(Ok(self.list_plans(cx, &key.0)));
                }
            }
            Some(Proposed::Result(call, checked)) => answer_result(cx, *call, checked),
            Some(Proposed::Heartbeat(txn, reply)) => drop(reply.send(match applied {
                Err(Refusal::NoCall) => Err(refusals::failure(&txn, Refusal::NoCall)),
                _ => Ok(beaten(cx, Some(txn))),
            })),
            Some(Proposed::Schedule(name, reply)) => {
                let applied = applied.map_err(|refusal| refusals::failure(&name, refusal));
                let _ = reply.send(applied.map(|()| schedules::list(cx, name.kind())));
            }
            Some(Proposed::Fire(name)) => {
                self.firing.remove(&name);
                self.fire(cx, &name);
            }
            Some(Proposed::Release(reply)) => drop(reply.send(Ok(()))),
        }
    }

    fn take_back(&mut self, cx: &mut Context<'_>, txn: TxnId, how: Release) {
        self.releasing.insert(txn);
        self.propose(
            cx,
            SagaRecord::Release(txn, how, None),
            Proposed::TakenBack(txn),
        );
    }

    /// Abort is certain. A NO needs no record, but the saga does.
    pub(crate) fn on_aborted(
        &mut self,
        cx: &mut Context<'_>,
        txn: TxnId,
        cause: Option<&AbortCause>,
    ) {
        if let Some(AbortCause::No(by, reason)) = cause
            && cx.decisions.sagas().is_bound(txn)
        {
            self.take_back(cx, txn, refusals::of_vote(cx, *by, reason));
        }
    }

    /// See [`Workers::expect_next_step`].
    pub(crate) fn expect_next_step(&mut self, cx: &Context<'_>, txn: TxnId) {
        self.workers
            .expect_next_step(cx, &self.plans, (txn, &[]), None);
    }

    /// Puts the time into the log. Call this before proposing a record without a time that may move a saga.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.ticking += 1;
        self.propose(cx, SagaRecord::Tick, Proposed::Tick);
    }

    /// Proposes what is due, and answers those whose saga has ended. `may_move` is false while the log may be an old copy.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>, may_move: bool) {
        self.readers.answer_ended(cx, &self.plans);
        self.move_clock(cx);
        if may_move && !cx.shutdown.is_draining() {
            for (mut record, mut assigned) in self.workers.assign(cx, &self.plans) {
                // A call that waits for one run must not meet the next.
                if let SagaRecord::Claim {
                    by: Some(by), name, ..
                } = &mut record
                    && self.held.contains_key(name)
                {
                    (by.ahead, assigned.may_run_ahead) = (0, false);
                }
                self.propose(cx, record, Proposed::Claim(assigned));
            }
            let (sagas, now) = (cx.decisions.sagas(), cx.clock.saga_millis());
            // Old sagas are forgotten in batches, a minute late.
            let late = now.saturating_sub(60_000);
            let is_due =
                sagas.has_due(now) || sagas.has_expired(late) || sagas.has_expired_whole(late);
            if is_due && self.ticking == 0 {
                self.tick(cx);
            }
        }
        if std::mem::take(&mut self.has_ticked) {
            self.plans.throttled = self.workers.throttled(cx, &self.plans);
        }
        self.workers.end_round(cx);
    }

    /// Ends the waits and the attempts whose time has passed, and withdraws the plans whose workers are gone.
    pub(crate) fn on_tick(
        &mut self,
        cx: &mut Context<'_>,
        notices: &mut AbortNotices,
        may_move: bool,
    ) {
        self.readers.sweep(cx, &self.plans);
        self.workers.sweep(cx);
        self.has_ticked = true;
        let Some(coordinator) = cx.coordinator.filter(|_| may_move) else {
            return;
        };
        let mut overdue = coordinator.overdue_attempts(cx.decisions, cx.clock.saga_millis());
        // A worker that is told that it has more time must have it.
        overdue.retain(|txn| {
            !self
                .proposed
                .iter()
                .any(|one| matches!(one, Proposed::Heartbeat(own, _) if own == txn))
        });
        let overdue = overdue.into_iter().map(|txn| {
            (
                txn,
                Release::Error("the worker did not answer in time".into()),
            )
        });
        let mut lapsed = self.leases.on_tick(cx);
        lapsed.retain(|txn| coordinator.may_take_back(cx.decisions, *txn));
        let lapsed = lapsed
            .into_iter()
            .map(|txn| (txn, Release::Lapsed(LAPSED.into())));
        for (txn, how) in overdue.chain(lapsed) {
            if !self.releasing.contains(&txn) {
                let saga = cx.decisions.sagas().attempted(txn);
                if saga.is_some_and(|saga| saga.is_at(StepKind::Step)) {
                    tell_databases(cx, notices, txn);
                }
                self.take_back(cx, txn, how);
            }
        }
        self.review_plans(cx);
        self.fire_due(cx);
    }

    fn review_plans(&mut self, cx: &mut Context<'_>) {
        let idle = self
            .workers
            .idle()
            .map(|call| (call.worker.clone(), call.by.worker.clone()));
        for (worker, name) in idle.collect::<Vec<_>>() {
            // Its next claim hears the refusal.
            let _ = self.note_worker(cx, &worker, &name);
        }
        self.workers
            .busy()
            .for_each(|worker| self.plans.on_busy(worker));
        for (txn, name) in cx.decisions.sagas().attempts() {
            if !self.workers.knows(*txn) {
                self.plans.on_inherited(cx, name);
            }
        }
        for (key, record) in self.plans.on_tick(cx) {
            self.propose_plan(cx, key, record, None);
        }
    }
}

/// Adds an operator's action to its record.
fn audited(cx: &Context<'_>, record: SagaRecord, action: Option<Action>) -> SagaRecord {
    match action.filter(|one| !audit::is_repeated(cx, &one.by, &one.action)) {
        None => record,
        Some(Action { by, action }) => SagaRecord::Audited {
            by,
            action,
            record: record.into(),
        },
    }
}
