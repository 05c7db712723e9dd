//! Handles the messages from the rest of the process. The services have checked the content of each
//! request already; limits that depend on the state are checked here and by the coordinator.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use triumvir_protocol::{
    CoordinatorOutputs, Horizon, ParticipantId, Record, RecordState, Reply, Submission, Terms,
    TxnId,
};
use triumvir_replication::ReplicatedLog;
use triumvir_wire::versions::Versions;
use triumvir_wire::{Code, ids, v1};

use super::Owner;
use crate::observe::metrics;
use crate::owner::commits::{find_commit, read_commits};
use crate::owner::parts::away;
use crate::owner::role::Role;
use crate::state::commit::Commit;
use crate::state::copies::CopyCall;
use crate::state::input::{
    Answered, Hello, Input, LostCall, Opened, Parts, QueuedFrame, Report, SessionRefused,
};
use crate::state::sagas::SagaCall;
use crate::time::horizon;

/// How many callers may wait at once, as a multiple of `inflight_max`.
const CALLERS_PER_TRANSACTION: usize = 4;

const STOPPING: &str = "the replica is stopping";

impl Owner {
    pub(super) fn on_input(&mut self, input: Input) {
        let (parts, cx) = &mut self.parts();
        let Some(input) = parts.lineage.admit(cx, input) else {
            return;
        };
        match input {
            Input::Started(log) => self.on_started(log),
            // A dropped reply tells the caller that this replica does not lead.
            Input::Access { .. } if !cx.leads() => {}
            Input::Access { txn, origin, reply } => _ = reply.send(self.on_access(txn, origin)),
            Input::Commit(call) => self.on_commit(call),
            Input::Outside(call) => self.on_outside(*call),
            Input::Saga(call) => self.on_saga(*call),
            Input::Outcome { txn, decide, reply } => self.on_outcome(txn, decide, reply),
            Input::Abort { txn, tell, reply } => self.on_abort(txn, tell, reply),
            Input::EndedOtherwise {
                txn,
                participant,
                how,
                reply,
            } => (parts.heuristic_outcomes).on_call(cx, txn, participant, how, reply),
            Input::Register(call) => parts.registrations.on_call(cx, call),
            Input::DrainParticipant(call) => parts.drains.on_call(cx, call),
            Input::Lost(call) => self.on_lost(call),
            Input::Hold(call) => parts.holds.on_call(cx, call),
            Input::EndHold { id, by, reply } => _ = reply.send(parts.holds.on_end(cx, id, &by)),
            Input::Audit { by, action, reply } => parts.audit.on_call(cx, &by, &action, reply),
            Input::Audited(call) => parts.audit.on_record(cx, *call),
            Input::ListRevocations(reply) => drop(reply.send(cx.decisions.revocations().into())),
            Input::LogOut(logout, reply) => parts.logouts.on_call(cx, logout, reply),
            Input::ListAudit { reply } => drop(reply.send(cx.decisions.audit().clone().into())),
            Input::Remove {
                selector,
                force,
                reply,
            } => parts.removals.on_call(cx, &selector, force, reply),
            Input::Describe { txn, reply } => drop(reply.send(self.describe(txn))),
            Input::List { query, reply } => drop(reply.send(self.list(query))),
            Input::FindCommit { after, reply } => _ = reply.send(find_commit(cx.decisions, after)),
            Input::ReadCommits { after, reply } => {
                _ = reply.send(read_commits(cx.decisions, after))
            }
            Input::Stores { carried, reply } => drop(reply.send(away::stores(cx, &carried))),
            Input::Status { reply } => drop(reply.send(self.replica_status())),
            Input::Open {
                hello,
                program,
                frames,
                reply,
            } => self.on_open(hello, program, frames, reply),
            Input::Frame {
                participant,
                serial,
                journal_number,
                messages,
            } => self.on_frame(participant, serial, journal_number, messages),
            Input::Announce { copy, reply } => self.on_announce(*copy, reply),
            Input::Copy(call) => self.on_copy(*call),
            Input::Report {
                participant,
                serial,
                report,
            } => self.on_report(participant, serial, report),
            Input::Closed {
                participant,
                serial,
            } => self.sessions.ended(participant, serial),
            Input::FeatureLevel { level } => self.on_feature_level(level),
            Input::Clock { steady_millis } => self.on_clock(steady_millis),
            // It only wakes the task, which checks for the shutdown signal at the end of each round.
            Input::Drain => {}
            Input::EndSessions => cx.sessions.close_all(Code::Draining, STOPPING),
        }
    }

    fn on_started(&mut self, log: ReplicatedLog) {
        self.election.watch(&log);
        self.log = Some(log);
        self.reconsider_role();
    }

    fn on_saga(&mut self, call: SagaCall) {
        let call = match (call.txn(), call) {
            (Some(txn), SagaCall::Change(change, reply)) => match self.check_tie(txn, &change.name)
            {
                Ok(()) => SagaCall::Change(change, reply),
                Err(failure) => return drop(reply.send(Err(failure))),
            },
            (_, call) => call,
        };
        let (parts, cx) = &mut self.parts();
        parts.sagas.on_call(cx, &mut parts.abort_notices, call);
    }

    fn on_copy(&mut self, call: CopyCall) {
        let (parts, cx) = &mut self.parts();
        match call {
            CopyCall::Contest(call) => parts.contests.on_call(cx, call),
            CopyCall::Order(order, reply) => parts.journal_orders.on_call(cx, order, reply),
            CopyCall::Answer(answer) => parts.journal_orders.on_answer(answer),
        }
    }

    fn on_report(&mut self, participant: ParticipantId, serial: u64, report: Report) {
        match report {
            _ if !self.sessions.is_current(participant, serial) => {}
            Report::Drained(drained) => self.sessions.drained(participant, drained),
            Report::Trouble(why) => self.sessions.report_trouble(participant, why),
            Report::Findings(findings) => self.sessions.report_findings(participant, findings),
            Report::Identity(identity) => self.sessions.report_identity(participant, identity),
            Report::Offer(offer) => self.sessions.report_offer(participant, *offer),
            Report::Proof(proof) => {
                let (parts, cx) = &mut self.parts();
                parts.contests.on_proof(cx, participant, proof);
            }
            Report::Unclaimed(txn, names) => {
                self.parts.unclaimed.on_report(participant, txn, &names);
                self.answer_questions();
            }
            Report::Lost(report) => {
                let (parts, cx) = &mut self.parts();
                let (audit, registrations) = (&mut parts.audit, &parts.registrations);
                parts
                    .restores
                    .on_report(cx, audit, registrations, participant, *report);
            }
        }
    }

    fn on_lost(&mut self, call: LostCall) {
        let (parts, cx) = &mut self.parts();
        let (audit, registrations) = (&mut parts.audit, &parts.registrations);
        parts.restores.on_call(cx, audit, registrations, call);
    }

    fn on_feature_level(&mut self, level: u32) {
        if self.role.epoch().is_some() {
            self.proposals.extend([Record::FeatureLevel(level)]);
        }
    }

    fn on_clock(&mut self, steady_millis: u64) {
        let config = self.config.clone();
        self.coordinate(|coordinator, decisions, out| {
            horizon::propose(&config, steady_millis, coordinator, decisions, out);
        });
    }

    fn on_open(
        &mut self,
        hello: Hello,
        program: String,
        frames: mpsc::Sender<QueuedFrame>,
        reply: oneshot::Sender<Result<Opened, SessionRefused>>,
    ) {
        if self.is_draining() && self.role.epoch().is_none() {
            let _ = reply.send(Err(SessionRefused::Draining));
            return;
        }
        self.parts.restores.remember(&hello.peers);
        let known = self.decisions.participants().get(&hello.participant);
        let vote_timeout = self.config.vote_timeout.as_millis();
        let greeting = v1::CoordinatorHello {
            versions: Some(Versions::supported().into()),
            replica: self.me.0,
            vote_timeout_millis: u64::try_from(vote_timeout).unwrap_or(u64::MAX),
            restored: match self.decisions.past().restored {
                restored if restored == Horizon::default() => Bytes::new(),
                restored => ids::horizon_bytes(restored),
            },
        };
        let (participant, seen) = (hello.participant, hello.seen);
        let opened = self.sessions.open(hello, program, known, frames, greeting);
        let accepted = opened.is_ok();
        let _ = reply.send(opened);
        if accepted && seen.is_none_or(|seen| self.decisions.has_reached(&seen)) {
            self.on_caught_up(participant);
        }
    }

    /// This replica has applied all that `participant` has seen of the log, and may speak to it.
    fn on_caught_up(&mut self, participant: ParticipantId) {
        self.sessions.caught_up(participant);
        self.parts.lineage.confirm(participant);
        self.coordinate(|coordinator, _, out| coordinator.on_connected(participant, out));
    }

    /// Goes on with the sessions and inputs that have waited until the log was compared with what participants have seen.
    pub(super) fn advance_lineage(&mut self) {
        let reached = self.sessions.ahead();
        let reached = reached.filter(|(_, seen)| self.decisions.has_reached(seen));
        for (participant, _) in reached.collect::<Vec<_>>() {
            self.on_caught_up(participant);
        }
        let (parts, cx) = &mut self.parts();
        for input in parts.lineage.advance(cx) {
            self.on_input(input);
        }
    }

    /// Whether one more caller may wait.
    fn admits_caller(&self) -> bool {
        let max = self
            .config
            .inflight_max
            .saturating_mul(CALLERS_PER_TRANSACTION);
        self.callers.len() < max
    }

    /// Takes the next stage of a commit.
    fn on_commit(&mut self, mut call: Box<Commit>) {
        let (parts, cx) = &mut self.parts();
        if !cx.leads() {
            return;
        }
        if let Some(result) = call.result.take() {
            parts.failures.note_if_late(cx, call.txn);
            if let Some(call) = parts
                .sagas
                .on_result(cx, &mut parts.abort_notices, call, result)
            {
                self.on_commit(call);
            }
        } else if let Some(claim) = call.claim.take() {
            self.on_claim(call, claim);
        } else if let Some(call) = parts.unclaimed.ask_before_commit(cx, call) {
            self.commit(*call);
        }
    }

    /// Goes on with the calls whose participants have all answered, or did not answer in time.
    pub(super) fn answer_questions(&mut self) {
        for question in self.parts.unclaimed.take_ready() {
            let is_known = self.is_known(question.txn());
            if let Some(call) = question.answer(&self.decisions, is_known) {
                self.commit(*call);
            }
        }
    }

    /// Starts or continues the transaction, or refuses the call.
    fn commit(&mut self, call: Commit) {
        let Some(submission) = call.submission else {
            return call.refuse(Code::NoParticipants.into());
        };
        let (applied, trace, reply) = (call.applied, call.trace, call.reply);
        let client = call.origin.limited_client().map(Into::into);
        if client.is_some() && reply.is_closed() {
            return; // The check of its access has ended with the call.
        }
        let (txn, terms) = (submission.txn, submission.terms.clone());
        if let Some(refusal) = self.commit_refusal(&submission) {
            if matches!(refusal, Answered::Away { .. }) {
                self.turn_away(submission.age);
            }
            let _ = reply.send(refusal);
            return;
        }
        self.activity.accepted(submission.age);
        if let Some(client) = client {
            self.limited_clients.insert(txn, client);
        }
        let is_proved = terms.digest.is_carried() && submission.payloads.is_empty();
        let void = is_proved.then(|| self.sessions.void_vote(&terms.participants, &call.locks));
        let void = void.flatten();
        let caller = self.callers.enter(txn, applied, reply);
        if call.recorded {
            self.callers.await_record(caller, txn);
        }
        if let Role::Leading(leading) = &mut self.role {
            let mut out = CoordinatorOutputs::default();
            let (coordinator, decisions) = (&mut leading.coordinator, &self.decisions);
            coordinator.handle_commit_without(decisions, caller, submission, void, &mut out);
            self.carry_out_traced(out, trace);
        }
        if self.history.get(txn).is_some() {
            self.history.set_terms(txn, &terms);
            self.note_path(txn, is_proved, void, call.not_carried);
        }
        self.answer_recorded(txn);
        if let Some(trace) = trace {
            self.history.set_trace(txn, trace);
        }
        let (parts, cx) = &mut self.parts();
        parts.failures.note_if_late(cx, txn);
    }

    /// Counts work that is refused because a participant is away.
    pub(super) fn turn_away(&mut self, first_attempt: TxnId) {
        self.activity.turned_away(first_attempt);
        metrics::failed(metrics::PARTICIPANT_DOWN);
    }

    /// The refusal of a call to commit `txn`, or `None` if the call is accepted. If the transaction is in
    /// progress or has a record, the refusal must not say "not applied".
    fn commit_refusal(&mut self, submission: &Submission) -> Option<Answered> {
        if self.is_known(submission.txn) {
            return (!self.admits_caller()).then_some(Answered::Crowded);
        }
        if submission.terms.digest.is_carried()
            && let Some(refusal) = self.carried_refusal(&submission.terms)
        {
            return Some(refusal);
        }
        if self.is_draining() {
            Some(Answered::Draining)
        } else if !self.admits_caller() {
            Some(Answered::Reply(Reply::Busy))
        } else if self.decisions.open().len() >= self.config.open_max
            || self.exceeds_unconfirmed_quota(&submission.terms)
        {
            Some(Answered::TooManyOpen)
        } else if !self
            .memory
            .has_room_for(self.role.coordinator(), submission)
        {
            Some(Answered::MemoryBudget)
        } else {
            away::refuse_if_away(
                &self.config,
                &self.decisions,
                &self.sessions,
                &submission.terms,
            )
        }
    }

    /// Whether too many open records wait for one participant of `terms`: half of `open_max`. Without this
    /// quota, one participant that is down would use up the limit for all others.
    fn exceeds_unconfirmed_quota(&self, terms: &Terms) -> bool {
        let Role::Leading(leading) = &self.role else {
            return false;
        };
        let quota = self.config.open_max.div_ceil(2);
        let unconfirmed = leading.coordinator.unconfirmed();
        let exceeds = |id| unconfirmed.get(id).is_some_and(|count| *count >= quota);
        terms.participants.iter().any(exceeds)
    }

    fn on_outcome(&mut self, txn: TxnId, decide: bool, reply: oneshot::Sender<Answered>) {
        let Some(reply) = self.answer_without_coordinator(txn, reply) else {
            return;
        };
        let caller = self.callers.enter(txn, false, reply);
        self.coordinate(|coordinator, decisions, out| {
            coordinator.handle_outcome(decisions, caller, txn, decide, out);
        });
    }

    /// Answers if `txn` has ended, if this replica does not lead, or if too many callers wait. Otherwise
    /// returns `reply`, and the coordinator must answer.
    fn answer_without_coordinator(
        &self,
        txn: TxnId,
        reply: oneshot::Sender<Answered>,
    ) -> Option<oneshot::Sender<Answered>> {
        // The applied log is the same everywhere, so any replica may report an ended transaction.
        if let RecordState::Ended(ended) = self.decisions.record_state(txn) {
            let _ = reply.send(Answered::Ended {
                ended,
                ended_otherwise: self.ended_otherwise(txn),
            });
            return None;
        }
        // A dropped `reply` tells the caller that this replica does not lead.
        self.role.epoch()?;
        if !self.admits_caller() {
            let _ = reply.send(Answered::Reply(Reply::Busy));
            return None;
        }
        Some(reply)
    }

    /// Whether the log has a record of `txn`, or the coordinator has it in flight.
    pub(super) fn is_known(&self, txn: TxnId) -> bool {
        let Role::Leading(leading) = &self.role else {
            return false;
        };
        self.decisions.record_state(txn) != RecordState::Absent
            || leading.coordinator.phase(txn).is_some()
    }

    fn on_abort(&mut self, txn: TxnId, tell: Vec<ParticipantId>, reply: oneshot::Sender<Answered>) {
        let (parts, cx) = &mut self.parts();
        let Some(reply) = parts.unclaimed.ask_before_abort(cx, txn, &tell, reply) else {
            return;
        };
        let has_ended = matches!(self.decisions.record_state(txn), RecordState::Ended(_));
        // Store no notice for a call that is refused as busy: no record would follow, and only a record
        // removes the notice.
        if self.role.epoch().is_some() && !tell.is_empty() && (has_ended || self.admits_caller()) {
            let (parts, cx) = &mut self.parts();
            parts.abort_notices.on_call(cx, txn, tell);
        }
        let Some(reply) = self.answer_without_coordinator(txn, reply) else {
            return;
        };
        let caller = self.callers.enter(txn, false, reply);
        self.coordinate(|coordinator, decisions, out| {
            coordinator.handle_abort(decisions, caller, txn, out);
        });
    }

    /// The parts of `txn` that did not end as decided.
    pub(super) fn ended_otherwise(&self, txn: TxnId) -> Parts {
        let parts = self.decisions.ended_otherwise().get(&txn);
        parts.cloned().unwrap_or_default()
    }
}
