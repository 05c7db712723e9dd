//! The gRPC service for exchanges that other participants open.

use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};
use triumvir_protocol::{Digest, Message, ParticipantId, Request as ProtocolRequest, TxnId};
use triumvir_transport::{Identity, Role, caller};
use triumvir_wire::limits::FRAME_BYTES_MAX;
use triumvir_wire::v1::peers_server::{Peers, PeersServer};
use triumvir_wire::versions::Versions;
use triumvir_wire::{Code, Failure, ids, v1};

use crate::members::context::{Context, Input};
use crate::network::frames;
use crate::network::router::PeerCommand;

/// Serves `triumvir.v1.Peers`.
#[derive(Clone, Debug)]
pub(crate) struct PeerService {
    id: ParticipantId,
    context: Arc<Context>,
    hub: mpsc::Sender<PeerCommand>,
}

impl PeerService {
    pub(crate) fn server(
        id: ParticipantId,
        context: Arc<Context>,
        hub: mpsc::Sender<PeerCommand>,
    ) -> PeersServer<Self> {
        PeersServer::new(Self { id, context, hub })
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX)
    }

    /// Checks the hello of a peer. `caller` is the peer by its certificate.
    fn check(
        &self,
        caller: Option<&Identity>,
        hello: Option<v1::PeerHello>,
    ) -> Result<ParticipantId, Failure> {
        let hello = hello.ok_or_else(|| Failure::new(Code::Malformed, "no hello"))?;
        if hello.cluster != self.context.config.cluster {
            let detail = format!(
                "this is {:?}, not {:?}",
                self.context.config.cluster, hello.cluster
            );
            return Err(Failure::new(Code::WrongCluster, detail));
        }
        Versions::supported().agree(hello.versions)?;
        let peer = ids::participant("participant", hello.participant)?;
        let name = self.context.peer_addresses.name(peer);
        if let Some(caller) = caller.filter(|caller| !caller.is(Role::Participant, &name)) {
            let detail = format!("{caller} says that it is participant {name}");
            return Err(Failure::new(Code::NotPermitted, detail));
        }
        Ok(peer)
    }
}

#[tonic::async_trait]
impl Peers for PeerService {
    type ExchangeStream =
        Pin<Box<dyn futures::Stream<Item = Result<v1::PeerFrame, Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<v1::PeerFrame>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let caller = caller(request.metadata());
        let mut incoming = request.into_inner();
        let config = &self.context.config;
        let first = timeout(config.network.connect_timeout, incoming.message())
            .await
            .map_err(|_| Failure::new(Code::Malformed, "no hello in time"))??
            .unwrap_or_default();
        let peer = self.check(caller.as_ref(), first.hello)?;
        let (queue, outgoing) = mpsc::channel(config.limits.peer_queue_max);
        let stopped = |_| Status::from(Failure::from(Code::Stopped));
        let closed = queue.clone();
        self.hub
            .send(PeerCommand::Opened(peer, queue))
            .await
            .map_err(stopped)?;
        let hello = v1::PeerHello {
            versions: Some(Versions::supported().into()),
            cluster: config.cluster.clone(),
            participant: self.id.0,
        };
        let (context, hub) = (self.context.clone(), self.hub.clone());
        tokio::spawn(async move {
            let mut frame = Some(first.messages);
            while let Some(messages) = frame {
                if take(&context, peer, messages).await.is_err() {
                    break;
                }
                frame = tokio::select! {
                    next = incoming.message() => next.ok().flatten().map(|next| next.messages),
                    () = closed.closed() => None,
                };
            }
            // The hub is gone only when the process is about to stop.
            let _ = hub.send(PeerCommand::Ended(peer, closed)).await;
        });
        let frames = futures::StreamExt::map(frames::peer_frames(hello, outgoing), Ok);
        Ok(Response::new(Box::pin(frames)))
    }
}

/// The owner task is gone because the process is about to stop.
pub(super) struct Stopping;

/// Passes a frame's messages to the owner task. Waits while the inbox is full.
pub(super) async fn take(
    context: &Context,
    from: ParticipantId,
    messages: Vec<v1::PeerMessage>,
) -> Result<(), Stopping> {
    if messages.is_empty() {
        return Ok(());
    }
    let mut messages: Vec<(TxnId, Digest, Message)> = frames::received("peer", messages);
    messages.retain(|(txn, _, message)| {
        let own = owns(from, message);
        if !own {
            tracing::warn!(%txn, peer = %from, "dropped a message with another proposer's ballot");
        }
        own
    });
    let input = Input::Peer { from, messages };
    context.inbox.send(input).await.map_err(|_| Stopping)
}

/// Whether `from` uses only its own ballots: two participants must never propose with the same
/// ballot.
fn owns(from: ParticipantId, message: &Message) -> bool {
    match message {
        Message::Request(
            ProtocolRequest::Fence { ballot } | ProtocolRequest::Accept { ballot, .. },
        ) => ballot.proposer == from.0,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use triumvir_protocol::Ballot;

    #[test]
    fn a_peer_cannot_use_the_ballot_of_another() {
        let [one, two] = [1, 2].map(ParticipantId);
        let fence = |owner| {
            Message::Request(ProtocolRequest::Fence {
                ballot: Ballot::peer(3, owner),
            })
        };
        assert!(owns(one, &fence(one)));
        assert!(!owns(one, &fence(two)));
        assert!(owns(one, &Message::Request(ProtocolRequest::Poll)));
    }
}
