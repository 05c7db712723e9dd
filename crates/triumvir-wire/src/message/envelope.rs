//! Conversions of the envelopes: a message with its transaction id and digest. There is one
//! envelope for each direction: replica to participant, participant to replica, and participant to
//! participant.

use triumvir_protocol::{Answer, Decision, Digest, Message, Request, TxnId};

use super::request;
use crate::{WireError, ids, v1};

impl From<(TxnId, Digest, Request)> for v1::CoordinatorMessage {
    fn from((txn, digest, request): (TxnId, Digest, Request)) -> Self {
        let (txn, digest) = ids::txn_and_digest_bytes(txn, digest);
        let request = Some(request.into());
        Self {
            txn,
            digest,
            request,
            awaited: false,
            urgent: false,
            client: String::new(),
            trace_parent: String::new(),
        }
    }
}

impl TryFrom<v1::CoordinatorMessage> for (TxnId, Digest, Request) {
    type Error = WireError;

    fn try_from(wire: v1::CoordinatorMessage) -> Result<Self, WireError> {
        let (txn, digest) = txn_and_digest(&wire.txn, &wire.digest)?;
        let request = wire
            .request
            .ok_or(WireError::Missing { field: "request" })?;
        let request = request::request(request, digest)?;
        let foreign = match &request {
            Request::Accept { ballot, .. } | Request::Fence { ballot } if ballot.is_peer() => {
                Some("the ballot does not belong to the coordinator")
            }
            _ => None,
        };
        refuse("request", foreign)?;
        Ok((txn, digest, request))
    }
}

impl From<(TxnId, Digest, Answer)> for v1::ParticipantMessage {
    fn from((txn, digest, answer): (TxnId, Digest, Answer)) -> Self {
        participant_message(
            txn,
            digest,
            v1::participant_message::Body::Answer(answer.into()),
        )
    }
}

/// Fails for a request: participants send requests only to each other.
impl TryFrom<(TxnId, Digest, Message)> for v1::ParticipantMessage {
    type Error = WireError;

    fn try_from((txn, digest, message): (TxnId, Digest, Message)) -> Result<Self, WireError> {
        use v1::participant_message::Body;
        let body = match message {
            Message::Answer(answer) => Body::Answer(answer.into()),
            Message::Inquiry(inquiry) => Body::Inquiry(inquiry.into()),
            Message::Visible => Body::Visible(v1::Visible {}),
            Message::Request(_) => {
                let what = "a participant may not send requests to a replica";
                return Err(WireError::Misplaced {
                    field: "body",
                    what,
                });
            }
        };
        Ok(participant_message(txn, digest, body))
    }
}

impl TryFrom<v1::ParticipantMessage> for (TxnId, Digest, Message) {
    type Error = WireError;

    fn try_from(wire: v1::ParticipantMessage) -> Result<Self, WireError> {
        use v1::participant_message::Body;
        let (txn, digest) = txn_and_digest(&wire.txn, &wire.digest)?;
        let message = match wire.body.ok_or(WireError::Missing { field: "body" })? {
            Body::Answer(answer) => Message::Answer(answer.try_into()?),
            Body::Inquiry(inquiry) => Message::Inquiry(request::inquiry(inquiry, digest)?),
            Body::Visible(v1::Visible {}) => Message::Visible,
        };
        Ok((txn, digest, message))
    }
}

/// Fails for an inquiry and for `Visible`: participants send them only to replicas.
impl TryFrom<(TxnId, Digest, Message)> for v1::PeerMessage {
    type Error = WireError;

    fn try_from((txn, digest, message): (TxnId, Digest, Message)) -> Result<Self, WireError> {
        use v1::peer_message::Body;
        let body = match message {
            Message::Request(request) => Body::Request(request.into()),
            Message::Answer(answer) => Body::Answer(answer.into()),
            Message::Inquiry(_) | Message::Visible => {
                let what = "this message may only be sent to replicas";
                return Err(WireError::Misplaced {
                    field: "body",
                    what,
                });
            }
        };
        let (txn, digest) = ids::txn_and_digest_bytes(txn, digest);
        let body = Some(body);
        Ok(Self { txn, digest, body })
    }
}

impl TryFrom<v1::PeerMessage> for (TxnId, Digest, Message) {
    type Error = WireError;

    fn try_from(wire: v1::PeerMessage) -> Result<Self, WireError> {
        use v1::peer_message::Body;
        let (txn, digest) = txn_and_digest(&wire.txn, &wire.digest)?;
        let message = match wire.body.ok_or(WireError::Missing { field: "body" })? {
            Body::Answer(answer) => Message::Answer(answer.try_into()?),
            Body::Request(wire) => {
                let request = request::request(wire, digest)?;
                refuse("request", refused_from_peer(&request))?;
                Message::Request(request)
            }
        };
        Ok((txn, digest, message))
    }
}

/// Why a participant may not send this request to another one. `None` if it may.
fn refused_from_peer(request: &Request) -> Option<&'static str> {
    match request {
        Request::CanCommit { .. } => Some("only replicas may ask for a vote"),
        Request::Over => Some("only replicas know what is over"),
        Request::Accept { ballot, .. } | Request::Fence { ballot } if !ballot.is_peer() => {
            Some("the ballot does not belong to a participant")
        }
        Request::Accept {
            value: Decision::Commit,
            ..
        } => Some("participants may only propose abort"),
        _ => None,
    }
}

fn refuse(field: &'static str, why: Option<&'static str>) -> Result<(), WireError> {
    why.map_or(Ok(()), |what| Err(WireError::Misplaced { field, what }))
}

fn txn_and_digest(txn: &[u8], digest: &[u8]) -> Result<(TxnId, Digest), WireError> {
    Ok((ids::txn("txn", txn)?, ids::digest("digest", digest)?))
}

fn participant_message(
    txn: TxnId,
    digest: Digest,
    body: v1::participant_message::Body,
) -> v1::ParticipantMessage {
    let (txn, digest) = ids::txn_and_digest_bytes(txn, digest);
    let body = Some(body);
    v1::ParticipantMessage { txn, digest, body }
}
