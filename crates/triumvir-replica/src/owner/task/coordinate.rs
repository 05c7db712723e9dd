//! Calls the coordinator and carries out its outputs: records, messages, timers, milestones and replies.

use std::collections::BTreeSet;
use std::time::Instant;

use triumvir_protocol::{
    Answer, Coordinator, CoordinatorOutputs, Decision, Decisions, Digest, Message, Milestone,
    ParticipantId, RecordState, Request, TxnId,
};

use super::Owner;
use crate::observe::metrics;
use crate::observe::trace::Decided;
use crate::owner::role::Role;
use crate::owner::sessions::Outgoing;
use crate::state::input::Input;
use crate::state::trace_parent::TraceParent;

impl Owner {
    /// Calls the coordinator with `act` if this replica leads, and carries out its outputs.
    pub(super) fn coordinate(
        &mut self,
        act: impl FnOnce(&mut Coordinator, &Decisions, &mut CoordinatorOutputs),
    ) {
        let Role::Leading(leading) = &mut self.role else {
            return;
        };
        let mut out = CoordinatorOutputs::default();
        act(&mut leading.coordinator, &self.decisions, &mut out);
        self.carry_out(out);
    }

    /// Carries out the coordinator's outputs.
    pub(super) fn carry_out(&mut self, out: CoordinatorOutputs) {
        self.carry_out_traced(out, None);
    }

    /// The same for the outputs of a commit request. Its participants learn the client's span.
    pub(super) fn carry_out_traced(&mut self, out: CoordinatorOutputs, trace: Option<TraceParent>) {
        #[cfg(feature = "failpoints")]
        let out = {
            let mut out = out;
            crate::failpoint::conducted(&mut out, &self.directory);
            out
        };
        let CoordinatorOutputs {
            propose,
            send,
            replies,
            timers,
            milestones,
        } = out;
        self.propose_timeless(propose);
        for (to, txn, digest, request) in send {
            let commits = request.commits();
            let awaited = commits && self.callers.await_applied(txn);
            let client = match &request {
                Request::CanCommit { .. } => self
                    .limited_clients
                    .get(&txn)
                    .map(triumvir_transport::Identity::plain),
                _ => None,
            };
            let outgoing = Outgoing {
                awaited,
                urgent: commits && self.decisions.sagas().is_bound(txn),
                client,
                trace: trace.filter(|_| matches!(request, Request::CanCommit { .. })),
                ..(txn, digest, request).into()
            };
            let is_in_flight = || {
                self.role
                    .coordinator()
                    .is_some_and(|it| it.phase(txn).is_some())
            };
            match commits && digest.is_carried() && !awaited && is_in_flight() {
                true => self.sessions.defer(to, outgoing),
                false => self.sessions.send(to, outgoing),
            }
        }
        if let Role::Leading(leading) = &mut self.role {
            for (txn, timer) in timers {
                leading.timers.arm(txn, timer);
            }
        }
        for (txn, milestone) in milestones {
            if let (Milestone::Recorded | Milestone::Decided(..), Role::Leading(leading)) =
                (&milestone, &mut self.role)
            {
                leading.timers.cancel_vote(txn);
            }
            self.note(txn, milestone);
        }
        for (caller, txn, reply) in replies {
            let ended_otherwise = self.ended_otherwise(txn);
            self.callers.answer(caller, reply, ended_otherwise);
            self.answer_applied(txn);
        }
    }

    /// Answers the callers that wait until `txn` is applied, if it is applied now or if they have waited for
    /// the maximum time.
    pub(super) fn answer_applied(&mut self, txn: TxnId) {
        if !self.callers.is_awaited(txn) {
            return;
        }
        let Role::Leading(leading) = &self.role else {
            return;
        };
        let participants = self.decisions.participants();
        let awaited = |id: &ParticipantId| {
            participants.get(id).is_some_and(|p| p.kind.awaited)
                && !self.callers.is_visible_at(txn, *id)
        };
        let waiting_for = leading.coordinator.waiting_for(txn).unwrap_or_default();
        let removed = self.removed_participants(txn);
        let applying = waiting_for.into_iter().chain(removed);
        let applying: Vec<_> = applying.filter(awaited).collect();
        let ended_otherwise = self.ended_otherwise(txn);
        self.callers.applied(txn, &applying, &ended_otherwise);
    }

    /// The removed participants of `txn`. The coordinator no longer waits for these participants, but the
    /// answer to the caller must not claim that they have applied the commit.
    fn removed_participants(&self, txn: TxnId) -> BTreeSet<ParticipantId> {
        let Some(entry) = self.history.get(txn) else {
            return BTreeSet::new();
        };
        let listed: Vec<_> = entry.branches.keys().copied().collect();
        self.decisions.removed_among(&listed)
    }

    /// Cancels the timers of `txn` unless it is in flight.
    pub(super) fn tidy_timers(&mut self, txn: TxnId) {
        if let Role::Leading(leading) = &mut self.role
            && leading.coordinator.phase(txn).is_none()
        {
            leading.timers.cancel(txn);
        }
    }

    pub(super) fn note(&mut self, txn: TxnId, milestone: Milestone) {
        if self.history.get(txn).is_none()
            && let RecordState::Open(open) = self.decisions.record_state(txn)
        {
            self.history.replace_terms(txn, &open.terms);
        }
        let entry = self.history.record_milestone(txn, &milestone);
        metrics::happened(txn, entry, &milestone, self.config.slow, &self.directory);
        let client = || {
            let client: triumvir_transport::Identity =
                self.limited_clients.get(&txn)?.parse().ok()?;
            Some(client.name().to_owned())
        };
        self.refusals.note(&milestone, client, Instant::now);
        if let (Milestone::Decided(..), Some(micros)) = (&milestone, entry.latency_micros) {
            self.latencies.record(self.clock.millis(), micros);
        }
        if let Milestone::Decided(..) = &milestone
            && let Some(parent) = entry.trace.take()
            && self.tracer.is_on()
        {
            let events = entry.milestones().map(|(at, one)| (at, one.clone()));
            let (events, names) = (events.collect(), self.directory.clone());
            self.tracer.decided(Decided {
                txn,
                parent,
                events,
                names,
            });
        }
        if let Milestone::Decided(outcome, cause) = milestone {
            if outcome == Decision::Abort {
                let (parts, cx) = &mut self.parts();
                parts.failures.note(cx, txn, cause.as_ref());
                parts.sagas.on_aborted(cx, txn, cause.as_ref());
                self.withdraw_claim(txn, cause.as_ref());
            }
            self.broadcast_outcome(txn, outcome, cause);
        }
    }

    /// Handles the messages of a participant's session.
    pub(super) fn on_frame(
        &mut self,
        from: ParticipantId,
        serial: u64,
        journal_number: u64,
        messages: Vec<(TxnId, Digest, Message)>,
    ) {
        if !self.sessions.is_current(from, serial) {
            return;
        }
        self.sessions.note_journal(from, journal_number);
        for (txn, digest, message) in messages {
            #[cfg(feature = "failpoints")]
            if !crate::failpoint::accepts(&self.directory.name(from), &message) {
                continue;
            }
            let leads = self.role.epoch().is_some();
            if let Message::Inquiry(inquiry) = &message {
                let (parts, cx) = &mut self.parts();
                if parts.lineage.must_wait(cx, txn) {
                    parts.lineage.hold(Input::Frame {
                        participant: from,
                        serial,
                        journal_number,
                        messages: vec![(txn, digest, message)],
                    });
                    continue;
                }
                parts.restores.on_inquiry(cx, txn, &inquiry.terms);
            }
            match message {
                Message::Answer(answer) if leads => {
                    if proves_row(&answer, digest) {
                        self.sessions.note_stored(from, txn);
                    }
                    self.memory.note_results(&answer);
                    self.history.record_answer(from, txn, digest, &answer);
                    let (parts, cx) = &mut self.parts();
                    let (audit, registrations) = (&mut parts.audit, &parts.registrations);
                    parts.restores.on_answer(
                        cx,
                        audit,
                        registrations,
                        from,
                        (txn, digest, &answer),
                    );
                    self.coordinate(|coordinator, decisions, out| {
                        coordinator.handle_answer(decisions, from, txn, digest, answer, out);
                    });
                    self.answer_applied(txn);
                    self.tidy_timers(txn);
                }
                Message::Visible => {
                    self.callers.visible_at(txn, from);
                    self.answer_applied(txn);
                }
                Message::Inquiry(inquiry) if leads && !self.cannot_decide(txn) => {
                    let terms = inquiry.terms.clone();
                    self.coordinate(|coordinator, decisions, out| {
                        coordinator.handle_inquiry(decisions, from, txn, inquiry, out);
                    });
                    if self.history.get(txn).is_some() {
                        self.history.set_terms(txn, &terms);
                    }
                }
                Message::Inquiry(inquiry) if inquiry.terms.lists(from) => {
                    // A follower answers only if its applied log proves the answer.
                    let evidence = Coordinator::evidence(&self.decisions, self.rules, txn, digest);
                    if let Some(request) = evidence {
                        self.sessions.send(from, (txn, digest, request).into());
                    }
                }
                // Only the leader handles answers. The wire conversion never yields a request here.
                Message::Answer(_) | Message::Inquiry(_) | Message::Request(_) => {}
            }
        }
    }
}

/// Whether the participant that gives this answer has a durable row for the transaction.
fn proves_row(answer: &Answer, digest: Digest) -> bool {
    match answer {
        Answer::Yes { .. } | Answer::Committed { .. } => true,
        // The commit of carried work can be durable before its first row.
        Answer::Ack { .. } => !digest.is_carried(),
        _ => false,
    }
}
