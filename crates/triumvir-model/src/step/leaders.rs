//! Steps of the log and of leaders.

use std::sync::Arc;

use triumvir_protocol::{Coordinator, Decisions, Epoch, Horizon, Record};

use super::Step;
use crate::ClientCall;
use crate::leader::{EventData, Leader, LeaderEvent, LeaderStep};
use crate::network::{Body, Envelope, TXN};
use crate::observer::SenderKnowledge;
use crate::participant::REPLICA;
use crate::shared::Shared;

impl Step<'_> {
    /// The epoch in the messages of leader `at`.
    fn epoch(&self, at: usize) -> Epoch {
        Epoch(if self.bounds.epochs { at as u64 + 1 } else { 0 })
    }

    pub(super) fn activate(&mut self) {
        let at = self.state.leaders.len();
        let nonce = at as u64 + 1;
        let replica = REPLICA;
        self.log(&Shared::new(Record::Activate { replica, nonce }), nonce);
        let (rules, epoch, log_state) = (
            self.bounds.rules,
            self.epoch(at),
            self.state.log_state.clone(),
        );
        let key = (log_state.hash(), epoch, "activate");
        let step = self
            .memo
            .leader(&key, || LeaderStep::activate(rules, &log_state, epoch));
        self.state.leaders.push(Leader {
            decisions: log_state,
            coordinator: None,
            behind: Vec::new(),
            answered: 0,
        });
        self.apply_leader_step(at, &step);
    }

    /// Loses all replicas, and begins a new cluster with the state `from`: see [`Action::Restore`](crate::Action).
    pub(super) fn restore(&mut self, from: usize) {
        let mut restored = match from.checked_sub(1) {
            None => Decisions::new(self.bounds.rules),
            Some(at) => {
                let leader = self.state.leaders.get(at);
                let known = leader.map_or(&self.state.log_state, |leader| &leader.decisions);
                (**known).clone()
            }
        };
        restored.restore_after_loss(Horizon(TXN));
        self.state.log_state = Shared::new(restored);
        self.state.proposed.clear();
        for leader in &mut self.state.leaders {
            leader.coordinator = None;
            leader.behind.clear();
        }
        self.state.restored = true;
        self.observable = true;
    }

    /// Appends a record to the log, from which each acting leader can apply it later.
    fn log(&mut self, record: &Shared<Record>, index: u64) {
        for leader in &mut self.state.leaders {
            let ends = |record: &Shared<Record>| matches!(**record, Record::Activate { .. });
            if leader.coordinator.is_some() && !leader.behind.last().is_some_and(ends) {
                leader.behind.push(record.clone());
            }
        }
        self.state.log_state = self.memo.applied(&self.state.log_state, index, record);
    }

    pub(super) fn append(&mut self, key: u64) {
        self.observable = true;
        let found = self
            .state
            .proposed
            .iter()
            .find(|record| record.hash() == key);
        let Some(record) = found.cloned() else {
            return;
        };
        self.log(&record, 0);
        let last = self.state.leaders.len() - 1;
        if !self.bounds.lag && !self.state.leaders[last].behind.is_empty() {
            self.apply(last);
        }
    }

    pub(super) fn apply(&mut self, at: usize) {
        let leader = &mut self.state.leaders[at];
        let record = leader.behind.remove(0);
        if matches!(*record, Record::Activate { .. }) {
            leader.coordinator = None;
        } else {
            let event = LeaderEvent::Apply(record.hash());
            self.leader_event(at, event, EventData::Record(&record));
        }
    }

    /// Handles `event` at leader `at`. Does nothing if this leader has stopped.
    pub(super) fn leader_event(&mut self, at: usize, event: LeaderEvent, data: EventData<'_>) {
        if let Some(step) = self.leader_step(at, event, data) {
            self.apply_leader_step(at, &step);
        }
    }

    /// The effects of `event` at leader `at`. `None` if this leader has stopped.
    pub(super) fn leader_step(
        &self,
        at: usize,
        event: LeaderEvent,
        data: EventData<'_>,
    ) -> Option<Arc<LeaderStep>> {
        let epoch = self.epoch(at);
        let leader = &self.state.leaders[at];
        let (state, coordinator) = (&leader.decisions, leader.coordinator.as_ref()?);
        let key = (state.hash(), coordinator.hash(), epoch, event);
        let compute = || LeaderStep::of(state, coordinator, epoch, event, data);
        Some(self.memo.leader(&key, compute))
    }

    pub(super) fn call(&mut self, leader: usize, call: ClientCall) {
        let mut client_calls = self.bounds.client_calls.iter();
        let number = client_calls.position(|own| *own == call);
        let event = LeaderEvent::Call(number.expect("a client of this run"), call);
        let data = EventData::Contents(&self.bounds.contents);
        self.leader_event(leader, event, data);
    }

    /// Leader `at` receives `envelope`. If there is no leader with this index, a replica that does
    /// not lead receives it.
    pub(crate) fn receive(&mut self, at: usize, envelope: &Shared<Envelope>) {
        if at < self.state.leaders.len() {
            let event = LeaderEvent::Receive(envelope.hash());
            return self.leader_event(at, event, EventData::Message(envelope));
        }
        let digest = envelope.digest;
        let evidence = Coordinator::evidence(&self.state.log_state, self.bounds.rules, TXN, digest);
        if let Some(request) = evidence {
            let reply = Envelope {
                from: None,
                to: envelope.from,
                digest,
                body: Body::Request(Epoch(0), request),
            };
            let knowledge = SenderKnowledge {
                applied: Some(self.state.log_state.clone()),
                message: None,
            };
            self.post(&Shared::new(reply), &knowledge);
        }
    }

    fn apply_leader_step(&mut self, at: usize, step: &Arc<LeaderStep>) {
        let leader = &mut self.state.leaders[at];
        leader.decisions = step.decisions.clone();
        leader.coordinator = Some(step.coordinator.clone());
        for record in &step.propose {
            if let Record::Accept { ballot, .. } = &**record {
                self.discarded |= ballot.round > self.bounds.rounds;
            }
            self.say(|bounds| format!("  proposes {}", bounds.record(record)));
            let proposed = &mut self.state.proposed;
            if let Err(place) = proposed.binary_search_by_key(&record.hash(), Shared::hash) {
                proposed.insert(place, record.clone());
            }
        }
        let knowledge = SenderKnowledge {
            applied: Some(step.decisions.clone()),
            message: None,
        };
        for envelope in &step.send {
            self.post(envelope, &knowledge);
        }
        for (number, reply) in &step.replies {
            let call = self.bounds.client_calls[*number];
            self.say(|bounds| format!("  {} gets {}", bounds.call(call), bounds.reply(reply)));
            let digest = match call {
                ClientCall::Commit(index) => Some(self.bounds.contents[index].terms.digest),
                _ => None,
            };
            self.state.leaders[at].answered |= 1 << number;
            self.observable = true;
            self.replies.push((digest, reply.clone()));
        }
    }
}
