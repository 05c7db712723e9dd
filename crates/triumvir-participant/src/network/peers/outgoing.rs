//! An exchange that this process opens, from connecting until it is idle.

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Streaming;
use triumvir_protocol::ParticipantId;
use triumvir_transport::{Expected, Role};
use triumvir_wire::limits::FRAME_BYTES_MAX;
use triumvir_wire::v1::peers_client::PeersClient;
use triumvir_wire::versions::Versions;
use triumvir_wire::{Failure, v1};

use super::service;
use crate::members::context::Context;
use crate::network::dial;
use crate::network::frames::{self, Envelope};

/// Maximum number of messages that wait to form the next frame.
const FORWARDED_MAX: usize = 1024;

/// Why an exchange ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExchangeError {
    #[error("the address of the peer is unknown")]
    NoAddress,
    #[error("cannot connect to {address}: {}", failure.detail)]
    Connect { address: String, failure: Failure },
    #[error("{address} did not answer in time")]
    Timeout { address: String },
    #[error("{0}")]
    Refused(Failure),
    #[error("another participant, {found:?}, answered at {address}")]
    OtherPeer { address: String, found: Option<u32> },
}

impl From<tonic::Status> for ExchangeError {
    fn from(status: tonic::Status) -> Self {
        Self::Refused(Failure::from_status(&status))
    }
}

/// Sends the messages in `queue` to `peer` and receives its messages, until the peer has been
/// silent for the idle timeout or the stream is lost. Sends nothing until the peer has proved its
/// identity with its hello.
pub(super) async fn exchange(
    context: &Context,
    own: ParticipantId,
    peer: ParticipantId,
    mut queue: mpsc::Receiver<Envelope>,
) -> Result<(), ExchangeError> {
    let (open, mut incoming) = open(context, own, peer).await?;
    let forward = async {
        while let Some(envelope) = queue.recv().await {
            if open.send(envelope).await.is_err() {
                return;
            }
        }
    };
    let receive = async {
        let idle = context.config.network.peer_idle;
        while let Ok(received) = timeout(idle, incoming.message()).await {
            let Some(frame) = received? else {
                break;
            };
            if service::take(context, peer, frame.messages).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    tokio::select! {
        () = forward => Ok(()),
        end = receive => end,
    }
}

/// Both directions of an exchange.
type Opened = (mpsc::Sender<Envelope>, Streaming<v1::PeerFrame>);

/// Tries all addresses of `peer` at once, so that one that hangs delays nothing. Of its copies, only the holder listens.
/// The error is that of the registered address.
async fn open(
    context: &Context,
    own: ParticipantId,
    peer: ParticipantId,
) -> Result<Opened, ExchangeError> {
    let addresses = context
        .peer_addresses
        .addresses(peer)
        .into_iter()
        .enumerate();
    let mut attempts: FuturesUnordered<_> = addresses
        .map(|(place, address)| async move { (place, open_at(context, own, peer, address).await) })
        .collect();
    let mut error = ExchangeError::NoAddress;
    while let Some(attempt) = attempts.next().await {
        match attempt {
            (_, Ok(opened)) => return Ok(opened),
            (0, Err(first)) => error = first,
            (_, Err(_)) => {}
        }
    }
    Err(error)
}

/// Connects and exchanges hellos.
async fn open_at(
    context: &Context,
    own: ParticipantId,
    peer: ParticipantId,
    address: String,
) -> Result<Opened, ExchangeError> {
    let network = &context.config.network;
    let expected = Expected::named(Role::Participant, context.peer_addresses.name(peer));
    let channel = dial::connect(context, &address, expected)
        .await
        .map_err(|failure| ExchangeError::Connect {
            address: address.clone(),
            failure,
        })?;
    let mut client = PeersClient::new(channel)
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX);
    let hello = v1::PeerHello {
        versions: Some(Versions::supported().into()),
        cluster: context.config.cluster.clone(),
        participant: own.0,
    };
    let late = |_| ExchangeError::Timeout {
        address: address.clone(),
    };
    let (open, waiting) = mpsc::channel(FORWARDED_MAX);
    let frames = frames::peer_frames(hello, waiting);
    let opened = timeout(network.connect_timeout, client.exchange(frames))
        .await
        .map_err(late)??;
    let mut incoming = opened.into_inner();
    let first = timeout(network.connect_timeout, incoming.message())
        .await
        .map_err(late)??;
    let found = first
        .and_then(|frame| frame.hello)
        .map(|hello| hello.participant);
    if found != Some(peer.0) {
        return Err(ExchangeError::OtherPeer { address, found });
    }
    tracing::info!(
        peer = context.peer_addresses.name(peer),
        address,
        "exchange with a peer opened"
    );
    Ok((open, incoming))
}
