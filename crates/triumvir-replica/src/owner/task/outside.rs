//! Answers the calls about outside resources. docs/internals/protocol.md, *Outside resources*, has the rules.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::sagas::Saga;
use triumvir_protocol::{
    AbortCause, AbortReason, Claim, ClaimStep, Confirmation, Coordinator, Decision, Decisions,
    Milestone, OutsideRecord, Record, RecordState, Reply, TxnId, Verdict,
};
use triumvir_wire::{ApiError, Code, v1};

use super::Owner;
use crate::observe::heuristic;
use crate::observe::outside::{RESOURCES_MAX, Scans};
use crate::owner::parts::away;
use crate::state::commit::Commit;
use crate::state::input::{Answered, Input};
use crate::state::outside::OutsideCall;

/// The state of one leadership.
#[derive(Default)]
pub(super) struct Outside {
    /// One caller for each record that is proposed. A leader's records are applied in the order in which it proposes them.
    pub(super) waiting: VecDeque<Waiting>,
    scans: Scans,
}

pub(super) enum Waiting {
    Claim(Box<Commit>, Claim),
    Record(oneshot::Sender<Result<usize, ApiError>>, usize),
}

impl Owner {
    pub(super) fn on_outside(&mut self, call: OutsideCall) {
        // A dropped `reply` tells the caller that this replica does not lead.
        let Some(coordinator) = self.role.coordinator() else {
            return;
        };
        let decisions = &self.decisions;
        match call {
            OutsideCall::Record {
                name,
                record,
                reply,
            } => {
                let mut owed = 0;
                if matches!(record, OutsideRecord::Forget(_)) {
                    let txns: Vec<_> = coordinator.owed(decisions, &name, None).collect();
                    owed = txns.len();
                    let noted = heuristic::record(decisions, &name, &txns, heuristic::REMOVED);
                    self.proposals.extend(noted);
                    self.outside.scans.forget(&name);
                } else if let Err(failure) = self.check_room(&[name]) {
                    return drop(reply.send(Err(failure)));
                }
                self.propose_heuristic(&record);
                self.propose_outside(record, Waiting::Record(reply, owed));
            }
            OutsideCall::MayReport {
                name,
                txns,
                origin,
                reply,
            } => {
                let check = |txn: &TxnId| self.check_report(&name, *txn, &origin);
                let _ = reply.send(txns.iter().try_for_each(check));
            }
            OutsideCall::Resolve {
                name,
                txns,
                scan,
                reply,
            } => {
                let verdict = |txn: &TxnId| verdict(coordinator, decisions, &name, *txn);
                let _ = reply.send(txns.iter().map(verdict).collect());
                if let Some(scan) = scan {
                    self.outside.scans.hear(&name, scan);
                }
            }
            OutsideCall::Owed {
                name,
                after,
                limit,
                reply,
            } => {
                let owed = coordinator.owed(decisions, &name, after);
                let _ = reply.send(owed.take(limit).collect());
            }
            OutsideCall::Introduce {
                introduction,
                reply,
            } => {
                self.outside.scans.introduce(introduction);
                let _ = reply.send(());
            }
            OutsideCall::Attend { request, reply } => {
                let _ = reply.send(self.outside.scans.attend(decisions, coordinator, request));
            }
            OutsideCall::List { reply } => drop(reply.send(self.list_outside())),
        }
    }

    pub(super) fn list_outside(&mut self) -> Vec<v1::OutsideStatus> {
        let (coordinator, now) = (self.role.coordinator(), self.clock.millis());
        self.outside.scans.list(&self.decisions, coordinator, now)
    }

    pub(super) fn update_outside_metrics(&mut self) {
        let (resources, now) = (self.list_outside(), self.clock.millis());
        self.outside.scans.update_metrics(&resources, now);
    }

    fn propose_heuristic(&mut self, record: &OutsideRecord) {
        if let OutsideRecord::Confirm {
            name,
            txns,
            how: Confirmation::Otherwise(how),
        } = record
        {
            let noted = heuristic::record(&self.decisions, name, txns, how);
            self.proposals.extend(noted);
        }
    }

    fn propose_outside(&mut self, record: OutsideRecord, waiting: Waiting) {
        self.outside.waiting.push_back(waiting);
        self.propose_timeless(vec![Record::Outside(record)]);
    }

    /// The stage of a commit that names its outside resources. It runs again when its record is applied.
    pub(super) fn on_claim(&mut self, call: Box<Commit>, claim: Claim) {
        let (txn, alone) = (call.txn, call.submission.is_none());
        let (parts, cx) = &mut self.parts();
        parts.failures.note_if_late(cx, txn);
        match self.decisions.claim_step(txn, &claim, alone) {
            ClaimStep::Begin => return self.on_input(Input::Commit(call)),
            ClaimStep::Reply(reply) => return call.answer(Answered::Reply(reply)),
            ClaimStep::Propose => {}
        }
        if let Some(refusal) = self.claim_refusal(&call, &claim) {
            if matches!(refusal, Answered::Away { .. }) {
                self.turn_away(txn);
            }
            return call.answer(refusal);
        }
        if alone && self.history.get(txn).is_none() {
            self.activity.accepted(txn);
            self.note(txn, Milestone::Begun);
            self.note(txn, Milestone::Prepared);
            if let Some(trace) = call.trace {
                self.history.set_trace(txn, trace);
            }
        }
        let waiting = Waiting::Claim(call, claim.clone());
        self.propose_outside(OutsideRecord::Claim { txn, claim, alone }, waiting);
    }

    fn claim_refusal(&self, call: &Commit, claim: &Claim) -> Option<Answered> {
        if self.is_draining() {
            return Some(Answered::Draining);
        }
        if self.is_known(call.txn) {
            return Some(Answered::Reply(Reply::Contested));
        }
        if let Err(error) = self.check_room(&claim.names) {
            return Some(Answered::Refused(error));
        }
        let (resources, max) = (&self.decisions.outside().resources, self.config.owed_max);
        for name in claim.names.iter() {
            if resources.get(name).map_or(0, |one| one.unconfirmed.len()) >= max {
                let detail = format!("{name} owes {max} commits: see `triumvir outside list`");
                return Some(Answered::Refused(ApiError::new(Code::TooManyOpen, detail)));
            }
        }
        let terms = &call.submission.as_ref()?.terms;
        away::refuse_if_away(&self.config, &self.decisions, &self.sessions, terms)
    }

    /// Refuses one more record while too many wait, and new names while too many are known.
    fn check_room(&self, names: &[Arc<str>]) -> Result<(), ApiError> {
        let resources = &self.decisions.outside().resources;
        let new = names.iter().filter(|name| !resources.contains_key(*name));
        let new = new.count();
        if new > 0 && resources.len() + new > RESOURCES_MAX {
            let detail = format!("the cluster knows {RESOURCES_MAX} outside resources already");
            return Err(ApiError::new(Code::TooManyOpen, detail));
        }
        match self.outside.waiting.len() < self.config.inflight_max {
            true => Ok(()),
            false => Err(ApiError::from(Code::Busy)),
        }
    }

    /// A record about outside resources was applied. It has ended the transaction `ended`.
    pub(super) fn on_outside_applied(&mut self, ended: Option<TxnId>) {
        if let Some(txn) = ended {
            if self.role.epoch().is_some() && self.decisions.outside().kept.contains_key(&txn) {
                self.note(txn, Milestone::Recorded);
                self.note(txn, Milestone::Decided(Decision::Commit, None));
            }
            self.on_transaction_applied(txn);
        }
        match self.outside.waiting.pop_front() {
            Some(Waiting::Claim(call, claim)) => self.on_claim(call, claim),
            Some(Waiting::Record(reply, owed)) => drop(reply.send(Ok(owed))),
            None => {}
        }
    }

    /// A NO needs no record. But a claim would then count against `owed_max` until the horizon passes it.
    pub(super) fn withdraw_claim(&mut self, txn: TxnId, cause: Option<&AbortCause>) {
        if let Some(AbortCause::No(by, _)) = cause
            && self.decisions.outside().claims.contains_key(&txn)
            && self.decisions.record_state(txn) == RecordState::Absent
        {
            let (digest, reason) = (None, AbortReason::Reported(*by));
            self.proposals.extend([Record::Abort {
                txn,
                digest,
                reason,
            }]);
        }
    }
}

/// Nobody needs to abort the attempt of a saga whose lease lapses by itself.
fn verdict(coordinator: &Coordinator, decisions: &Decisions, name: &str, txn: TxnId) -> Verdict {
    let lease = decisions.sagas().attempted(txn).and_then(Saga::lease);
    match coordinator.verdict(decisions, name, txn) {
        Verdict::NoRecord if lease.is_some() => Verdict::Wait,
        verdict => verdict,
    }
}
