//! Steps of participants.

use std::sync::Arc;

use triumvir_protocol::{Action as Job, ParticipantTimer};

use super::Step;
use crate::network::Envelope;
use crate::observer::SenderKnowledge;
use crate::participant::{ParticipantEvent, ParticipantStep};
use crate::shared::Shared;
use crate::{Action, Vote};

impl Step<'_> {
    pub(crate) fn deliver(&mut self, participant: usize, envelope: &Shared<Envelope>) {
        self.participant_event(
            participant,
            ParticipantEvent::Receive(envelope.hash()),
            Some(envelope),
        );
    }

    pub(crate) fn restart(&mut self, participant: usize) {
        let counted = self.bounds.restarts_max.is_some();
        let event = ParticipantEvent::Restart { counted };
        self.participant_event(participant, event, None);
    }

    /// Three events in succession: the inquire timer fires, poll answers arrive, and the fence
    /// timer fires. If the fence timer changes nothing, the step is discarded.
    pub(super) fn fence_round(&mut self, participant: usize, answers: [Option<u64>; 2]) {
        let inquire = ParticipantEvent::Timer(ParticipantTimer::Inquire);
        self.participant_event(participant, inquire, None);
        for key in answers.into_iter().flatten() {
            if let Some(envelope) = self.state.network.find(key).cloned() {
                self.deliver(participant, &envelope);
            }
        }
        let fence = ParticipantEvent::Timer(ParticipantTimer::Fence);
        let before = self.state.participants[participant].clone();
        self.participant_event(participant, fence, None);
        self.discarded |= self.state.participants[participant] == before;
    }

    /// The effects of `event` at participant `at`.
    pub(super) fn participant_step(
        &self,
        at: usize,
        event: ParticipantEvent,
        message: Option<&Shared<Envelope>>,
    ) -> Arc<ParticipantStep> {
        let (rules, participant) = (self.bounds.rules, &self.state.participants[at]);
        let key = (participant.hash(), event);
        let message = message.map(|envelope| &**envelope);
        self.memo
            .participant(&key, || participant.step(rules, event, message))
    }

    pub(super) fn participant_event(
        &mut self,
        at: usize,
        event: ParticipantEvent,
        message: Option<&Shared<Envelope>>,
    ) {
        let name = at + 1;
        let step = self.participant_step(at, event, message);
        self.state.participants[at] = step.participant.clone();
        self.observable |= step.observable;
        let knowledge = SenderKnowledge {
            applied: None,
            message: message.cloned(),
        };
        for envelope in &step.unforced {
            self.post(envelope, &knowledge);
        }
        for force in &step.force {
            self.say(|bounds| format!("  p{name} forces {}", bounds.force(force)));
        }
        for job in &step.jobs {
            self.say(|bounds| format!("  p{name} is to {}", bounds.job(job)));
        }
        for envelope in &step.send {
            self.post(envelope, &knowledge);
        }
        if let Some(alarm) = step.alarm {
            self.say(|_| format!("  p{name} ALARM {alarm:?}"));
            self.alarm = Some(format!("p{name}: {alarm:?}"));
        }
        let is_at_once = match self.state.participants[at].jobs.front() {
            Some((_, Job::Commit)) => !self.bounds.commit_is_acceptance[at],
            Some((_, Job::Abort)) => true,
            _ => false,
        };
        if is_at_once && !self.bounds.slow {
            self.observe();
            if self.state.broken.is_none() {
                self.say(|_| format!("p{name} does so"));
                self.participant_event(at, ParticipantEvent::FinishJob(Vote::Yes), None);
            }
        }
    }

    /// Finishes the jobs of a participant's resource. A prepare ends with the first vote that the
    /// bounds allow. If `votes` is false, a prepare does not finish. Returns whether a job was
    /// finished.
    pub(crate) fn work_off(&mut self, participant: usize, votes: bool) -> bool {
        let mut busy = false;
        while let Some((_, job)) = self.state.participants[participant].jobs.front() {
            if !votes && matches!(job, Job::Prepare { .. }) {
                break;
            }
            busy = true;
            let vote = self.bounds.votes[participant]
                .first()
                .copied()
                .unwrap_or(Vote::Yes);
            self.act(Action::FinishJob(participant, vote));
        }
        busy
    }
}
