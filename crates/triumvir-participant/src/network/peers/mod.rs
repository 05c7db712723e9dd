//! Exchanges with other participants: a gRPC stream to or from each peer that is needed to resolve
//! a branch in doubt. The owner task decides what is sent.

mod outgoing;
mod service;

use std::collections::HashMap;
use std::sync::Arc;

use backon::ExponentialBackoff;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use triumvir_protocol::ParticipantId;

use crate::members::context::Context;
use crate::network::dial;
use crate::network::frames::Envelope;
use crate::network::router::{PeerCommand, dropped};

pub(crate) use service::PeerService;

/// Maximum number of open streams between this process and one peer. If the peer opens another one,
/// the oldest is closed.
const STREAMS_PER_PEER_MAX: usize = 4;
/// Maximum number of commands that wait for the hub.
pub(crate) const COMMANDS_MAX: usize = 16_384;

/// Owns the send queues of all streams, opened by this process or by peers.
pub(crate) struct Hub {
    /// The id of this participant.
    id: ParticipantId,
    context: Arc<Context>,
    commands: mpsc::Receiver<PeerCommand>,
    streams: HashMap<ParticipantId, Vec<mpsc::Sender<Envelope>>>,
    dialed: JoinSet<(ParticipantId, bool)>,
    /// Peers that could not be reached, and when to try again. Until then messages to them are
    /// dropped, and the protocol repeats them.
    unreachable: HashMap<ParticipantId, (ExponentialBackoff, Instant)>,
}

impl Hub {
    pub(crate) fn new(
        id: ParticipantId,
        context: Arc<Context>,
        commands: mpsc::Receiver<PeerCommand>,
    ) -> Self {
        Self {
            id,
            context,
            commands,
            streams: HashMap::new(),
            dialed: JoinSet::new(),
            unreachable: HashMap::new(),
        }
    }

    /// Runs until all command senders are gone.
    pub(crate) async fn run(mut self) {
        loop {
            tokio::select! {
                command = self.commands.recv() => match command {
                    Some(PeerCommand::Send(peer, envelope)) => self.send(peer, envelope),
                    Some(PeerCommand::Opened(peer, stream)) => self.opened(peer, stream),
                    Some(PeerCommand::Ended(peer, stream)) => self.ended(peer, &stream),
                    None => return,
                },
                Some(Ok((peer, reached))) = self.dialed.join_next() => {
                    self.hold_off(peer, reached);
                    self.prune(peer);
                }
            }
        }
    }

    fn send(&mut self, peer: ParticipantId, envelope: Envelope) {
        self.prune(peer);
        let newest = self
            .streams
            .get(&peer)
            .and_then(|streams| streams.last().cloned());
        let held = self
            .unreachable
            .get(&peer)
            .is_some_and(|held| Instant::now() < held.1);
        let stream = match newest {
            Some(stream) => stream,
            None if held => return dropped("unreachable-peer"),
            None => self.dial(peer),
        };
        if stream.try_send(envelope).is_err() {
            // The queue is full because the peer does not read. The next message opens a new
            // stream.
            dropped("peer");
            self.ended(peer, &stream);
        }
    }

    fn ended(&mut self, peer: ParticipantId, stream: &mpsc::Sender<Envelope>) {
        if let Some(streams) = self.streams.get_mut(&peer) {
            streams.retain(|other| !other.same_channel(stream));
        }
        self.prune(peer);
    }

    /// Opens a stream to `peer`. Messages wait in its queue until it is up.
    fn dial(&mut self, peer: ParticipantId) -> mpsc::Sender<Envelope> {
        let (queue, waiting) = mpsc::channel(self.context.config.limits.peer_queue_max);
        let (context, own) = (self.context.clone(), self.id);
        self.dialed.spawn(async move {
            let name = context.peer_addresses.name(peer);
            let exchange = outgoing::exchange(&context, own, peer, waiting).await;
            match &exchange {
                Ok(()) => tracing::debug!(peer = name, "exchange closed"),
                Err(error) => tracing::warn!(peer = name, %error, "no exchange with the peer"),
            }
            (peer, exchange.is_ok())
        });
        self.streams.entry(peer).or_default().push(queue.clone());
        queue
    }

    /// Records whether `peer` was reached. If not, there is a pause before the next attempt.
    fn hold_off(&mut self, peer: ParticipantId, reached: bool) {
        if reached {
            self.unreachable.remove(&peer);
            return;
        }
        let network = &self.context.config.network;
        let fresh = || {
            let pauses = dial::pauses(network.reconnect_min, network.reconnect_max);
            (pauses, Instant::now())
        };
        let (pauses, until) = self.unreachable.entry(peer).or_insert_with(fresh);
        *until = Instant::now() + pauses.next().unwrap_or(network.reconnect_max);
    }

    fn opened(&mut self, peer: ParticipantId, stream: mpsc::Sender<Envelope>) {
        self.prune(peer);
        let streams = self.streams.entry(peer).or_default();
        if streams.len() >= STREAMS_PER_PEER_MAX {
            streams.remove(0);
        }
        streams.push(stream);
    }

    /// Removes the closed streams of `peer`.
    fn prune(&mut self, peer: ParticipantId) {
        if let Some(streams) = self.streams.get_mut(&peer) {
            streams.retain(|stream| !stream.is_closed());
            if streams.is_empty() {
                self.streams.remove(&peer);
            }
        }
    }
}
