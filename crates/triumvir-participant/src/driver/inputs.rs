//! Passes what comes from replicas, peers and operators to the core.

use std::time::Duration;

use triumvir_protocol::{
    Branch, Message, ParticipantId, ParticipantOutputs, ParticipantTimer, Source, TxnId,
};

use super::Driver;
use crate::Write;
use crate::members::context::Input;
use crate::network::frames::Envelope;

/// When a session comes up, every branch in doubt asks for its outcome within this time. The
/// requests are spread evenly over it.
const RECONNECTED_MAX: Duration = Duration::from_millis(200);

impl Driver {
    pub(super) fn on_input(&mut self, input: Input) {
        let mut out = ParticipantOutputs::default();
        match input {
            Input::Join { since, reply } => drop(reply.send(self.join(since))),
            Input::Lost(question) => self.answer_lost(*question),
            Input::Coordinator { since, .. }
                if !self.participant.hears_replica(&self.joined, since) => {}
            Input::Coordinator {
                replica,
                epoch,
                horizon,
                requests,
                awaited,
                urgent,
                forbidden,
                traces,
                since: _,
            } => {
                self.forbidden.extend(forbidden);
                self.traces.extend(traces);
                urgent.into_iter().for_each(|txn| self.hurry(txn));
                let branches = self.participant.branches();
                let in_doubt = |txn: &TxnId| branches.get(txn).is_some_and(Branch::is_in_doubt);
                let awaited = awaited.into_iter().filter(in_doubt);
                self.awaited.extend(awaited.map(|txn| (txn, replica)));
                if epoch < self.participant.epoch() {
                    self.watch.late(replica, requests.len());
                }
                self.participant.on_epoch(epoch);
                if let Some(notice) = horizon {
                    self.participant.on_horizon(&notice, &mut out);
                    if let Some(term) = &mut self.term {
                        term.notified(notice);
                    }
                }
                let source = Source::Replica(replica, epoch);
                for (txn, digest, request) in requests {
                    if !self.must_not_answer(txn, &request) {
                        self.participant
                            .handle_request(source, txn, digest, request, &mut out);
                    }
                }
            }
            Input::Registered(registration) => {
                self.registered = true;
                let writes = self.submitter.writes();
                self.calls.registered(registration, writes);
            }
            Input::SetDrained {
                drained,
                order,
                reply,
            } => self.set_drained(drained, order, reply),
            Input::Undecided { reply } => {
                self.report_undecided(Write::new(0, |_| Ok(())), reply);
            }
            Input::Connected => self
                .timers
                .expire_within(ParticipantTimer::Inquire, RECONNECTED_MAX),
            Input::Disconnected => self.timers.restart_all(ParticipantTimer::Inquire),
            Input::Peer { from, messages } => self.on_peer(from, messages, &mut out),
        }
        self.absorb(out, None);
        self.forbidden.clear();
        self.traces.clear();
    }

    fn on_peer(
        &mut self,
        from: ParticipantId,
        messages: Vec<Envelope>,
        out: &mut ParticipantOutputs,
    ) {
        for (txn, digest, message) in messages {
            if !self.may_answer(txn) || !self.participant.hears_peer(&self.joined, from, txn) {
                continue;
            }
            match message {
                Message::Request(request) if self.must_not_answer(txn, &request) => {}
                Message::Request(request) => {
                    let source = Source::Peer(from);
                    self.participant
                        .handle_request(source, txn, digest, request, out);
                }
                Message::Answer(answer) => {
                    self.participant
                        .handle_answer(from, txn, digest, answer, out);
                }
                // Peers send neither of these: both are for replicas.
                Message::Inquiry(_) | Message::Visible => {}
            }
        }
    }

    /// Whether this participant may answer a peer's request about `txn`.
    ///
    /// Before this participant is registered, its data directory could be an old copy without the
    /// latest branches. If a peer then asked about one of them, the participant would refuse it
    /// permanently, although it may have voted YES. The branches in the directory and the horizon are
    /// correct even in an old copy, so it may always answer about those.
    fn may_answer(&self, txn: TxnId) -> bool {
        self.registered
            || self.participant.branches().contains_key(&txn)
            || self.participant.horizon().covers(txn)
    }
}
