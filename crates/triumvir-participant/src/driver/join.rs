//! Joins a cluster that an operator has restored, and answers its questions about the time before.
//!
//! A restored cluster says with which bound it was restored: every transaction of the lost cluster is at or below it.
//! From then on, the participant does not listen to replicas of the lost cluster any more, should one come back.

use triumvir_protocol::{
    Epoch, Horizon, NotJoined, ParticipantId, ParticipantOutputs, Request, Source,
};
use triumvir_wire::v1;

use super::{Driver, Takeovers};
use crate::Write;
use crate::journal::JournalEntry;
use crate::members::context::LostQuestion;

impl Driver {
    /// Listens to replicas that were restored with the bound `since`, if that is possible.
    pub(super) fn join(&mut self, since: Horizon) -> Result<(), NotJoined> {
        let mut out = ParticipantOutputs::default();
        if self.participant.join(&mut self.joined, since, &mut out)? {
            tracing::warn!(
                "the cluster was restored after a loss: its former replicas are ignored from now on"
            );
            self.carried.iter_mut().for_each(Takeovers::drop_requests);
            self.absorb(out, Some(self.write_joined()));
        }
        Ok(())
    }

    /// Answers the leader as soon as everything that the answer says is durable.
    pub(super) fn answer_lost(&mut self, asked: LostQuestion) {
        let LostQuestion {
            replica,
            since,
            question,
            reply,
        } = asked;
        if !self.participant.hears_replica(&self.joined, since) {
            return;
        }
        let removed = question.removed.into_iter().map(ParticipantId);
        self.joined.removed.extend(removed);
        self.carried.iter_mut().for_each(Takeovers::drop_requests);
        let mut out = ParticipantOutputs::default();
        if let Some(Ok((txn, digest, Request::Poll))) = question.poll.map(TryInto::try_into) {
            let source = Source::Replica(replica, Epoch::default());
            self.request((source, None), (txn, digest, Request::Poll), &mut out);
        }
        let answer = out.send.pop();
        let answer =
            answer.and_then(|(_, txn, digest, answer)| (txn, digest, answer).try_into().ok());
        let unrecorded = self
            .carried
            .as_ref()
            .map_or(0, |it| it.count_up_to(self.joined.bound));
        let frame = v1::ParticipantFrame {
            lost: Some(v1::LostReport {
                number: question.number,
                in_doubt: self.participant.in_doubt_before(&self.joined) + unrecorded,
                answer,
            }),
            ..v1::ParticipantFrame::default()
        };
        // Without the answer, the leader refuses the operator's call.
        let send = move || drop(reply.try_send(frame));
        self.absorb(out, Some(self.write_joined().on_durable(send)));
    }

    fn write_joined(&self) -> Write {
        Write::of(JournalEntry::Joined(self.joined.clone()))
    }
}
