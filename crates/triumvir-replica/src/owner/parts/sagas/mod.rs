//! The leader's side of sagas: it proposes their records, and answers when these are applied. docs/internals/sagas.md has
//! the rules.

mod readers;
mod refusals;
mod workers;

use std::collections::{BTreeSet, VecDeque};

use triumvir_protocol::sagas::{Refusal, Release, SagaName, SagaRecord, StepKind};
use triumvir_protocol::{AbortCause, Decision, Record, RecordState, Reply, TxnId};
use triumvir_transport::Origin;
use triumvir_wire::{Code, Failure, v1};

use self::readers::Readers;
use self::workers::{Assigned, Workers};
use super::abort_notices::AbortNotices;
use crate::owner::context::Context;
use crate::state::input::{Answered, Parts};
use crate::state::sagas::{Answer, ResultCall, SagaCall, permit};

/// How many workers may wait for an attempt, and how many callers for an end.
const WAITERS_MAX: usize = 10_000;

/// The state of one leadership.
#[derive(Default)]
pub(crate) struct Sagas {
    /// One entry for each record that is proposed. A leader's records are applied in the order in which it proposes them.
    proposed: VecDeque<Proposed>,
    /// The new names among the starts there.
    starting: BTreeSet<SagaName>,
    /// The attempts that the leader takes back there.
    releasing: BTreeSet<TxnId>,
    /// How many Tick records are there.
    ticking: usize,
    workers: Workers,
    readers: Readers,
}

/// Who waits for a record.
enum Proposed {
    Nobody,
    Tick,
    TakenBack(TxnId),
    Change(SagaName, Answer<v1::SagaDescription>),
    Claim(Assigned),
    Result(ResultCall, Result<(), Refusal>),
    Release(Answer<()>),
}

impl Sagas {
    pub(crate) fn on_call(
        &mut self,
        cx: &mut Context<'_>,
        notices: &mut AbortNotices,
        call: SagaCall,
    ) {
        match call {
            // A dropped reply tells the caller that this replica does not lead.
            _ if !cx.leads() => {}
            SagaCall::Change(name, record, reply) => match self.admit(cx, &name, &record) {
                Ok(()) => self.propose(cx, record, Proposed::Change(name, reply)),
                Err(failure) => drop(reply.send(Err(failure))),
            },
            SagaCall::Describe(name, until, reply) => self.readers.on_call(cx, name, until, reply),
            SagaCall::List(request, reply) => drop(reply.send(Ok(readers::list(cx, &request)))),
            SagaCall::Claim(call) => self.workers.on_call(cx, call),
            SagaCall::Result(call) => match self.admit_worker(cx, call.txn, &call.origin) {
                Ok(()) => self.on_result(cx, notices, call),
                Err(failure) => drop(call.reply.send(Err(failure))),
            },
            SagaCall::Release(txn, how, origin, reply) => match self
                .admit_worker(cx, txn, &origin)
                .and_then(|()| admit_late(cx, txn, &how, &origin))
            {
                Ok(()) => self.propose(cx, SagaRecord::Release(txn, how), Proposed::Release(reply)),
                Err(failure) => drop(reply.send(Err(failure))),
            },
        }
    }

    fn propose(&mut self, cx: &mut Context<'_>, record: SagaRecord, waiting: Proposed) {
        self.proposed.push_back(waiting);
        cx.proposals
            .extend([Record::Saga(cx.clock.millis(), record)]);
    }

    fn admit(
        &mut self,
        cx: &Context<'_>,
        name: &SagaName,
        record: &SagaRecord,
    ) -> Result<(), Failure> {
        if cx.shutdown.is_draining() {
            return Err(Code::Draining.into());
        }
        if self.proposed.len() >= cx.config.inflight_max {
            return Err(Code::Busy.into());
        }
        let sagas = cx.decisions.sagas();
        let is_known = || {
            sagas.get(name).is_some()
                || sagas.tombstone(name).is_some()
                || self.starting.contains(name)
        };
        if matches!(record, SagaRecord::Start { .. }) && !is_known() {
            refusals::check_room(cx, name, self.starting.len())?;
            self.starting.insert(name.clone());
            if matches!(record, SagaRecord::Start { txn: None, .. }) {
                self.workers.expected.push((name.clone(), None));
            }
        }
        Ok(())
    }

    /// A flood of starts leaves room for the answers of workers.
    fn admit_worker(&self, cx: &Context<'_>, txn: TxnId, origin: &Origin) -> Result<(), Failure> {
        if self.proposed.len() >= cx.config.inflight_max.saturating_add(WAITERS_MAX) {
            return Err(Code::Busy.into());
        }
        let saga = cx.decisions.sagas().attempts().get(&txn);
        saga.map_or(Ok(()), |name| permit(origin, "worker", name.kind()))
    }

    fn on_result(&mut self, cx: &mut Context<'_>, notices: &mut AbortNotices, call: ResultCall) {
        let (txn, digest, value) = (call.txn, call.digest, call.value.clone());
        if cx.decisions.record_state(txn) != RecordState::Absent {
            return answer_result(cx, call, Ok(()));
        }
        let checked = cx.decisions.check_result(txn, digest.is_some(), &value);
        let record = SagaRecord::Result { txn, digest, value };
        if checked.is_ok() && digest.is_some() {
            // It only has to precede the record that commits the parts.
            self.propose(cx, record, Proposed::Nobody);
            cx.proposals.let_last_wait();
            return drop(call.reply.send(Ok(None)));
        }
        if matches!(checked, Err(Refusal::TooLarge | Refusal::CallWithParts)) {
            tell_databases(cx, notices, txn);
        }
        self.expect_next_step(cx, txn);
        self.propose(cx, record, Proposed::Result(call, checked));
    }

    /// A record about sagas was applied.
    pub(crate) fn on_applied(&mut self, cx: &mut Context<'_>, applied: Result<(), Refusal>) {
        match self.proposed.pop_front() {
            None | Some(Proposed::Nobody) => {}
            Some(Proposed::Tick) => self.ticking -= 1,
            Some(Proposed::TakenBack(txn)) => _ = self.releasing.remove(&txn),
            Some(Proposed::Change(name, reply)) => {
                self.starting.remove(&name);
                let applied = applied.map_err(|refusal| refusals::failure(&name, refusal));
                let _ = reply.send(applied.and_then(|()| readers::describe(cx, &name)));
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
            Some(Proposed::Result(call, checked)) => answer_result(cx, call, checked),
            Some(Proposed::Release(reply)) => drop(reply.send(Ok(()))),
        }
    }

    fn take_back(&mut self, cx: &mut Context<'_>, txn: TxnId, how: Release) {
        self.releasing.insert(txn);
        self.propose(cx, SagaRecord::Release(txn, how), Proposed::TakenBack(txn));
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

    /// The record that commits `txn` is proposed. The claim of its saga's next step can share that round of Raft.
    pub(crate) fn expect_next_step(&mut self, cx: &Context<'_>, txn: TxnId) {
        let sagas = cx.decisions.sagas();
        if let Some(name) = sagas.attempts().get(&txn)
            && let Some(saga) = sagas.get(name).filter(|saga| !saga.back)
            && let Some(next) = saga.steps().get(saga.at + 1)
        {
            self.workers
                .expected
                .push((name.clone(), Some(next.task(false))));
        }
    }

    /// Puts the time into the log. Call this before proposing a record without a time that may move a saga.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.ticking += 1;
        self.propose(cx, SagaRecord::Tick, Proposed::Tick);
    }

    /// Proposes what is due, and answers those whose saga has ended. `may_move` is false while the log may be an old copy.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>, may_move: bool) {
        self.readers.answer_ended(cx);
        if may_move && !cx.shutdown.is_draining() {
            for (record, assigned) in self.workers.assign(cx) {
                self.propose(cx, record, Proposed::Claim(assigned));
            }
            let (sagas, now) = (cx.decisions.sagas(), cx.clock.millis());
            // Old sagas are forgotten in batches, a minute late.
            let is_due =
                sagas.due(now).next().is_some() || sagas.has_expired(now.saturating_sub(60_000));
            if is_due && self.ticking == 0 {
                self.tick(cx);
            }
        }
        self.workers.expected.clear();
        self.workers.answer_impatient();
    }

    /// Ends the waits and the attempts whose time has passed.
    pub(crate) fn on_tick(
        &mut self,
        cx: &mut Context<'_>,
        notices: &mut AbortNotices,
        may_move: bool,
    ) {
        self.readers.sweep(cx);
        self.workers.sweep();
        let Some(coordinator) = cx.coordinator.filter(|_| may_move) else {
            return;
        };
        for txn in coordinator.overdue_attempts(cx.decisions, cx.clock.millis()) {
            if !self.releasing.contains(&txn) {
                if cx
                    .decisions
                    .sagas()
                    .attempted(txn)
                    .is_some_and(|saga| saga.is_at(StepKind::Step))
                {
                    tell_databases(cx, notices, txn);
                }
                self.take_back(
                    cx,
                    txn,
                    Release::Error("the worker did not answer in time".into()),
                );
            }
        }
    }
}

/// An attempt that was taken back can still make its saga stuck. That needs the worker's permission, too.
fn admit_late(cx: &Context<'_>, txn: TxnId, how: &Release, origin: &Origin) -> Result<(), Failure> {
    if !matches!(how, Release::Stuck(_)) || origin.limited_client().is_none() {
        return Ok(());
    }
    let found = cx.decisions.sagas().all().iter().find(|(_, saga)| {
        saga.error
            .as_ref()
            .is_some_and(|(failed, _)| *failed == txn)
            || saga.moves.iter().any(|one| one.txn == Some(txn))
    });
    found.map_or(Ok(()), |(name, _)| permit(origin, "worker", name.kind()))
}

/// Once `txn` is aborted, every database rolls back what its worker has prepared.
fn tell_databases(cx: &mut Context<'_>, notices: &mut AbortNotices, txn: TxnId) {
    let all = cx.decisions.participants().iter();
    let databases = all.filter(|(_, known)| known.is_current() && !known.kind.prepare.is_empty());
    notices.on_call(cx, txn, databases.map(|(id, _)| *id).collect());
}

/// Answers by what the log says now. `checked` is what was wrong with the call when it came.
fn answer_result(cx: &Context<'_>, call: ResultCall, checked: Result<(), Refusal>) {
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
    let checked = checked.map_err(|refusal| refusals::failure(&txn, refusal));
    let _ = call.reply.send(checked.map(|()| answered));
}
