//! Routes messages to the sessions and to the peers.
//!
//! It never waits, because the writer's thread calls it. If a queue is full or there is no session,
//! the message is dropped and the protocol repeats it.

use std::collections::HashMap;
use std::sync::OnceLock;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use triumvir_protocol::{ParticipantId, ReplicaId, Target};

use crate::network::frames::Envelope;
use crate::simulation::Detour;

/// A command to the hub, which owns the streams to and from peers.
#[derive(Debug)]
pub(crate) enum PeerCommand {
    /// Send a message to a peer, on an open stream or on a new one.
    Send(ParticipantId, Envelope),
    /// A peer has opened a stream.
    Opened(ParticipantId, mpsc::Sender<Envelope>),
    /// A stream that a peer had opened has ended.
    Ended(ParticipantId, mpsc::Sender<Envelope>),
}

/// Sends all messages of this participant.
#[derive(Debug)]
pub(crate) struct Router {
    sessions: Mutex<HashMap<ReplicaId, SessionLink>>,
    peers: mpsc::Sender<PeerCommand>,
    /// Set only in simulations.
    pub(crate) detour: OnceLock<Detour>,
}

#[derive(Debug)]
struct SessionLink {
    queue: mpsc::Sender<Envelope>,
    /// Cancelled when the session must end.
    ended: CancellationToken,
}

/// Which sessions remain after one has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Remaining {
    /// A newer session with the same replica.
    Replacement,
    /// Only sessions with other replicas.
    Others,
    /// No session.
    None,
}

impl Router {
    pub(crate) fn new(peers: mpsc::Sender<PeerCommand>) -> Self {
        Self {
            sessions: Mutex::default(),
            peers,
            detour: OnceLock::new(),
        }
    }

    /// Registers a new session with `replica`, and ends an older session with the same replica. The
    /// returned token is cancelled when the new session must end.
    pub(crate) fn open(
        &self,
        replica: ReplicaId,
        queue: mpsc::Sender<Envelope>,
    ) -> CancellationToken {
        let ended = CancellationToken::new();
        let link = SessionLink {
            queue,
            ended: ended.clone(),
        };
        let mut sessions = self.lock();
        if let Some(old) = sessions.insert(replica, link) {
            old.ended.cancel();
        }
        up(&sessions);
        ended
    }

    /// Removes the session that got the token `ended`. Returns which sessions remain.
    pub(crate) fn close(&self, replica: ReplicaId, ended: &CancellationToken) -> Remaining {
        ended.cancel();
        let mut sessions = self.lock();
        if sessions
            .get(&replica)
            .is_some_and(|link| link.ended.is_cancelled())
        {
            sessions.remove(&replica);
        }
        up(&sessions);
        if sessions.contains_key(&replica) {
            Remaining::Replacement
        } else if sessions.is_empty() {
            Remaining::None
        } else {
            Remaining::Others
        }
    }

    /// Sends messages, in order for each target. Their records must be durable.
    pub(crate) fn deliver(&self, messages: Vec<(Target, Envelope)>) {
        match self.detour.get() {
            Some(detour) => detour.send(messages),
            None => self.route(messages),
        }
    }

    /// Puts messages into the queues of their targets.
    pub(crate) fn route(&self, messages: Vec<(Target, Envelope)>) {
        let mut sessions = self.lock();
        for (target, envelope) in messages {
            match target {
                Target::Replica(replica) => push(&mut sessions, replica, envelope),
                Target::AllReplicas => {
                    let replicas: Vec<_> = sessions.keys().copied().collect();
                    for replica in replicas {
                        push(&mut sessions, replica, envelope.clone());
                    }
                }
                Target::Peer(peer) => {
                    if self
                        .peers
                        .try_send(PeerCommand::Send(peer, envelope))
                        .is_err()
                    {
                        dropped("peers");
                    }
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ReplicaId, SessionLink>> {
        self.sessions.lock()
    }
}

fn push(sessions: &mut HashMap<ReplicaId, SessionLink>, replica: ReplicaId, envelope: Envelope) {
    let Some(link) = sessions.get(&replica) else {
        return dropped("no-session");
    };
    if let Err(error) = link.queue.try_send(envelope) {
        if matches!(error, mpsc::error::TrySendError::Full(_)) {
            tracing::warn!(%replica, "the session's queue is full; the session is dropped");
        }
        link.ended.cancel();
        sessions.remove(&replica);
        dropped("session");
    }
}

fn up(sessions: &HashMap<ReplicaId, SessionLink>) {
    metrics::gauge!("triumvir_participant_sessions_up").set(sessions.len() as f64);
}

/// Counts a dropped message.
pub(crate) fn dropped(place: &'static str) {
    metrics::counter!("triumvir_participant_messages_dropped_total", "place" => place).increment(1);
}

#[cfg(test)]
mod tests {
    use super::*;
    use triumvir_protocol::{Answer, Digest, Message, TxnId};

    fn envelope() -> Envelope {
        (
            TxnId::at_millis(1),
            Digest([0; 32]),
            Message::Answer(Answer::Aborted),
        )
    }

    #[test]
    fn only_the_session_that_does_not_keep_up_is_dropped() {
        let (peers, mut commands) = mpsc::channel(1);
        let router = Router::new(peers);
        let [(one, mut slow), (two, mut fast)] = [mpsc::channel(1), mpsc::channel(9)];
        let slow_ended = router.open(ReplicaId(1), one);
        let fast_ended = router.open(ReplicaId(2), two);
        for _ in 0..2 {
            router.deliver(vec![(Target::AllReplicas, envelope())]);
        }
        assert!(slow_ended.is_cancelled() && !fast_ended.is_cancelled());
        assert!(slow.try_recv().is_ok() && slow.try_recv().is_err());
        assert!(fast.try_recv().is_ok() && fast.try_recv().is_ok());

        // When a newer session has replaced an older one, the end of the older session does not
        // close the newer one.
        let (newer, mut queue) = mpsc::channel(9);
        let newer_ended = router.open(ReplicaId(2), newer);
        assert!(fast_ended.is_cancelled());
        assert_eq!(
            router.close(ReplicaId(2), &fast_ended),
            Remaining::Replacement
        );
        let peer = triumvir_protocol::ParticipantId(3);
        let messages = [Target::Replica(ReplicaId(2)), Target::Peer(peer)];
        router.deliver(messages.map(|target| (target, envelope())).to_vec());
        assert!(queue.try_recv().is_ok() && !newer_ended.is_cancelled());
        assert_eq!(router.close(ReplicaId(1), &slow_ended), Remaining::Others);
        assert_eq!(router.close(ReplicaId(2), &newer_ended), Remaining::None);
        assert!(matches!(commands.try_recv(), Ok(PeerCommand::Send(to, _)) if to == peer));
    }
}
