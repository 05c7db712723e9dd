//! Passes what comes from replicas, peers and operators to the core.

use std::time::Duration;

use triumvir_protocol::{
    Branch, Message, ParticipantId, ParticipantOutputs, ParticipantTimer, Request, Source, TxnId,
};

use super::Driver;
use crate::Write;
use crate::members::context::Input;
use crate::network::frames::Envelope;

/// When a session comes up, every branch in doubt asks for its outcome within this time. The
/// requests are spread evenly over it.
const RECONNECTED_MAX: Duration = Duration::from_millis(200);

impl Driver {
    /// Handles `input` as soon as the database has said what that needs.
    pub(super) async fn take(&mut self, input: Input) {
        match input {
            Input::Join { since, reply } => {
                let joined = match self.stop_carried(since).await {
                    Ok(()) => {
                        self.load_above(since).await;
                        self.join(since)
                    }
                    refused => refused,
                };
                self.offer();
                let _ = reply.send(joined);
            }
            input => {
                match &input {
                    Input::Lost(_) => _ = self.take_over_all().await,
                    Input::Registered(_, open) => {
                        self.check_votes(open.voted.clone()).await;
                        self.look_for(open.carried.clone()).await;
                    }
                    _ => {}
                }
                self.load_for(&input).await;
                self.on_input(input);
            }
        }
    }

    pub(super) fn on_input(&mut self, input: Input) {
        let mut out = ParticipantOutputs::default();
        match input {
            Input::Join { .. } => unreachable!("`take` answers it"),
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
                let applying = awaited.iter().copied().filter(in_doubt);
                self.awaited.extend(applying.map(|txn| (txn, replica)));
                if epoch < self.participant.epoch() {
                    self.watch.late(replica, requests.len());
                }
                self.participant.on_epoch(epoch);
                if let Some(notice) = horizon {
                    self.participant.on_horizon(&notice, &mut out);
                    self.note_horizon(&notice);
                    if let Some(term) = &mut self.term {
                        term.notified(notice);
                    }
                }
                let source = Source::Replica(replica, epoch);
                for asked in requests {
                    let is_awaited = asked.1.is_carried() && awaited.contains(&asked.0);
                    self.request((source, is_awaited.then_some(replica)), asked, &mut out);
                }
            }
            Input::Registered(registration, _) => {
                self.registered = true;
                let writes = self.submitter.writes();
                self.calls.registered(registration, writes);
                self.offer();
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
            if !self.participant.hears_peer(&self.joined, from, txn) {
                continue;
            }
            match message {
                Message::Request(request) => {
                    self.request((Source::Peer(from), None), (txn, digest, request), out)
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

    /// Whether the core may get `request`.
    pub(super) fn may_hear(&self, source: Source, txn: TxnId, request: &Request) -> bool {
        let is_replica = matches!(source, Source::Replica(..));
        (is_replica || self.may_answer(txn)) && !self.must_not_answer(txn, request)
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
