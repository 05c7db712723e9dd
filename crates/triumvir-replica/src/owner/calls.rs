//! Handles the messages from the rest of the process. The services have checked the content of each
//! request already; limits that depend on the state are checked here and by the coordinator.

use std::collections::hash_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use triumvir_protocol::{
    Decision, Digest, Horizon, Incarnation, ParticipantId, Record, RecordState,
    RegistrationRefused, Reply, Request, Submission, Terms, TxnId,
};
use triumvir_wire::versions::Versions;
use triumvir_wire::{ids, v1};

use super::lead::Role;
use super::{Owner, PendingRegistration};
use crate::state::input::{
    Answered, CommitCall, Hello, Input, Opened, Parts, QueuedFrame, RegisterCall,
    RegistrationError, Report, SessionRefused,
};
use crate::time::horizon;

/// How many callers may wait at once, as a multiple of `inflight_max`.
const CALLERS_PER_TRANSACTION: usize = 4;

impl Owner {
    pub(super) fn on_input(&mut self, input: Input) {
        match input {
            Input::Started(log) => {
                self.leadership = Some(log.leadership());
                self.log = Some(log);
                self.reconsider_role();
            }
            Input::Commit(call) => self.on_commit(call),
            Input::Outcome { txn, decide, reply } => self.on_outcome(txn, decide, reply),
            Input::Abort { txn, tell, reply } => self.on_abort(txn, tell, reply),
            Input::EndedOtherwise {
                txn,
                participant,
                how,
                reply,
            } => self.on_ended_otherwise(txn, participant, how, reply),
            Input::Register(call) => self.on_register(call),
            Input::DrainParticipant(call) => self.on_drain_participant(call),
            Input::Lost(call) => self.on_lost(call),
            Input::Hold(call) => self.on_hold(call),
            Input::EndHold { id, reply } => drop(reply.send(self.on_end_hold(id))),
            Input::Audit { by, action, reply } => self.on_audit(&by, &action, reply),
            Input::ListAudit { reply } => {
                drop(reply.send(self.decisions.audit().iter().cloned().collect()));
            }
            Input::Remove {
                selector,
                force,
                reply,
            } => self.on_remove(&selector, force, reply),
            Input::Describe { txn, reply } => drop(reply.send(self.describe(txn))),
            Input::List { query, reply } => drop(reply.send(self.list(query))),
            Input::FindCommit { after, reply } => drop(reply.send(self.find_commit(after))),
            Input::ReadCommits { after, reply } => drop(reply.send(self.read_commits(after))),
            Input::Away { reply } => drop(reply.send(self.those_away())),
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
                messages,
            } => self.on_frame(participant, serial, messages),
            Input::Report {
                participant,
                serial,
                report,
            } => self.on_report(participant, serial, report),
            Input::Closed {
                participant,
                serial,
            } => self.sessions.ended(participant, serial),
            Input::FeatureLevel { level } => {
                if self.role.epoch().is_some() {
                    self.proposals.extend([Record::FeatureLevel(level)]);
                }
            }
            Input::Clock { steady_millis } => self.on_clock(steady_millis),
            // This message only wakes the task, which checks for the shutdown signal at the end of each
            // round.
            Input::Drain => {}
            Input::EndSessions => {
                self.sessions
                    .close_all(triumvir_wire::Code::Draining, "the replica is stopping");
            }
        }
    }

    fn on_report(&mut self, participant: ParticipantId, serial: u64, report: Report) {
        match report {
            _ if !self.sessions.is_current(participant, serial) => {}
            Report::Drained(drained) => self.sessions.drained(participant, drained),
            Report::Trouble(why) => self.sessions.report_trouble(participant, why),
            Report::Unclaimed(txn, names) => self.on_unclaimed(participant, txn, &names),
            Report::Lost(report) => self.on_lost_report(participant, *report),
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
        self.lost.remember(&hello.peers);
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
        let participant = hello.participant;
        let opened = self.sessions.open(hello, program, known, frames, greeting);
        let accepted = opened.is_ok();
        let _ = reply.send(opened);
        if accepted {
            self.coordinate(|coordinator, _, out| coordinator.on_connected(participant, out));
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

    fn on_commit(&mut self, call: CommitCall) {
        if self.role.epoch().is_some()
            && let Some(call) = self.ask_before_commit(call)
        {
            self.commit(call);
        }
    }

    /// Starts or continues the transaction, or refuses the call.
    pub(super) fn commit(&mut self, call: CommitCall) {
        let CommitCall {
            submission,
            applied,
            trace,
            client,
            reply,
            ..
        } = call;
        let (txn, terms) = (submission.txn, submission.terms.clone());
        if let Some(refusal) = self.commit_refusal(&submission) {
            if matches!(refusal, Answered::Away { .. }) {
                self.activity.turned_away(submission.age);
            }
            let _ = reply.send(refusal);
            return;
        }
        if let Some(client) = client {
            self.limited_clients.insert(txn, client);
        }
        let caller = self.callers.enter(txn, applied, reply);
        self.coordinate(|coordinator, decisions, out| {
            coordinator.handle_commit(decisions, caller, submission, out);
        });
        if self.history.get(txn).is_some() {
            self.history.set_terms(txn, &terms);
        }
        if let Some(trace) = trace {
            self.history.set_trace(txn, trace);
        }
    }

    /// The refusal of a call to commit `txn`, or `None` if the call is accepted. If the transaction is in
    /// progress or has a record, the refusal must not say "not applied".
    fn commit_refusal(&mut self, submission: &Submission) -> Option<Answered> {
        if self.is_known(submission.txn) {
            return (!self.admits_caller()).then_some(Answered::Crowded);
        }
        if self.is_draining() {
            Some(Answered::Draining)
        } else if !self.admits_caller() {
            Some(Answered::Reply(Reply::Busy))
        } else if self.decisions.open().len() >= self.config.open_max
            || self.exceeds_unconfirmed_quota(&submission.terms)
        {
            Some(Answered::TooManyOpen)
        } else if !self.has_memory_for(submission) {
            Some(Answered::MemoryBudget)
        } else {
            self.refuse_if_away(&submission.terms)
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
                ended: *ended,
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
        let Some(reply) = self.ask_before_abort(txn, &tell, reply) else {
            return;
        };
        let has_ended = matches!(self.decisions.record_state(txn), RecordState::Ended(_));
        // Store no notice for a call that is refused as busy: no record would follow, and only a record
        // removes the notice.
        if self.role.epoch().is_some() && !tell.is_empty() && (has_ended || self.admits_caller()) {
            self.abort_notices.insert(txn, tell);
            self.send_abort_notices(txn);
        }
        let Some(reply) = self.answer_without_coordinator(txn, reply) else {
            return;
        };
        let caller = self.callers.enter(txn, false, reply);
        self.coordinate(|coordinator, decisions, out| {
            coordinator.handle_abort(decisions, caller, txn, out);
        });
    }

    /// Sends the abort of `txn` to the participants that the client named, once the log has its record.
    /// These participants then undo the work that an application has prepared there, even if no one has
    /// asked to commit it.
    pub(super) fn send_abort_notices(&mut self, txn: TxnId) {
        let ended = match self.decisions.record_state(txn) {
            RecordState::Absent | RecordState::Open(_) => return,
            RecordState::Ended(ended) => Some(ended),
            RecordState::Forgotten => None,
        };
        let tell = self.abort_notices.remove(&txn).unwrap_or_default();
        if let Some(ended) = ended.filter(|ended| ended.outcome == Decision::Abort) {
            let digest = ended.digest.unwrap_or(Digest([0; 32]));
            for participant in tell {
                self.sessions
                    .send(participant, (txn, digest, Request::Abort).into());
            }
        }
    }

    /// The parts of `txn` that did not end as decided.
    pub(super) fn ended_otherwise(&self, txn: TxnId) -> Parts {
        let parts = self.decisions.ended_otherwise().get(&txn);
        parts.cloned().unwrap_or_default()
    }

    fn on_ended_otherwise(
        &mut self,
        txn: TxnId,
        participant: ParticipantId,
        how: Arc<str>,
        reply: oneshot::Sender<()>,
    ) {
        if self.role.epoch().is_none() {
            return;
        }
        let waiting = self.reporting.entry((txn, participant)).or_default();
        waiting.push(reply);
        // A repeated call waits for the record that is proposed already.
        if waiting.len() == 1 {
            self.proposals.extend([Record::EndedOtherwise {
                txn,
                participant,
                how,
            }]);
        }
    }

    fn on_register(&mut self, call: RegisterCall) {
        let RegisterCall {
            mut register,
            newest,
            by,
            reply,
        } = call;
        if self.role.epoch().is_none() {
            return;
        }
        // Folders are never deleted from the registry. So this one belongs to another cluster of the same
        // name, or this cluster has lost its state.
        let known = self.decisions.participants();
        let restored = self.decisions.past().bound > Horizon::default();
        register.id = register.id.filter(|_| restored);
        // The registry lacks the folder of a participant that was removed before it came back.
        if let Some(id) = register.id
            && known.get(&id).is_some_and(|known| known.removed)
        {
            let disk = register.disk;
            let removed = RegistrationRefused::Removed { id, disk };
            let _ = reply.send(Err(RegistrationError::Refused(removed)));
            return;
        }
        if register.previous > Incarnation(0)
            && !restored
            && !known.values().any(|known| known.disk == register.disk)
        {
            let _ = reply.send(Err(RegistrationError::UnknownFolder));
            return;
        }
        if let Some(lacking) = self
            .sessions
            .lacking(&self.decisions, register.disk, newest)
        {
            let _ = reply.send(Err(RegistrationError::Lacks(lacking)));
            return;
        }
        register.at_millis = self.clock.millis();
        let pending = self.registering.entry(register.nonce);
        let is_new = matches!(pending, Entry::Vacant(_));
        let pending = pending.or_insert_with(|| PendingRegistration {
            address: register.address.clone(),
            replies: Vec::new(),
        });
        pending.replies.push(reply);
        // A repeated call waits for the record that is proposed already. But the participant may have
        // restarted at another address in between. Then a second record follows.
        if is_new || pending.address != register.address {
            pending.address = register.address.clone();
            if let Some(action) = self.change_by_register(&register) {
                self.record_action(&by, &action);
            }
            self.proposals.extend([Record::Register(register)]);
        }
    }
}
