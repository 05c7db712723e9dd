//! Collects messages into frames.
//!
//! A frame holds all messages that are in the queue when the transport can take more. No timer
//! delays a message to fill a frame.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use triumvir_protocol::{Digest, Message, TxnId};
use triumvir_wire::limits::{FRAME_BYTES_TARGET, FRAME_MESSAGES_MAX};
use triumvir_wire::{WireError, v1};

use crate::tables::Rows;

/// A message to be sent, with the id and the digest of its transaction.
pub(crate) type Envelope = (TxnId, Digest, Message);

/// Reads messages from a queue and groups them into frames.
pub(crate) struct Gather<M> {
    queue: mpsc::Receiver<Envelope>,
    /// The message that did not fit into the last frame.
    left: Option<M>,
}

impl<M> Gather<M>
where
    M: prost::Message + TryFrom<Envelope, Error = WireError>,
{
    pub(crate) fn new(queue: mpsc::Receiver<Envelope>) -> Self {
        Self { queue, left: None }
    }

    /// Waits for a message and returns it with all others that are ready and fit into the frame.
    /// `None` once the queue is closed.
    pub(crate) async fn next(&mut self) -> Option<Vec<M>> {
        let mut messages = Vec::new();
        let mut bytes = 0;
        while messages.is_empty() {
            let first = match self.left.take() {
                Some(message) => Some(message),
                None => convert(self.queue.recv().await?),
            };
            messages.extend(first);
        }
        bytes += messages[0].encoded_len();
        while messages.len() < FRAME_MESSAGES_MAX {
            let Ok(envelope) = self.queue.try_recv() else {
                break;
            };
            let Some(message) = convert::<M>(envelope) else {
                continue;
            };
            bytes += message.encoded_len();
            if bytes > FRAME_BYTES_TARGET {
                self.left = Some(message);
                break;
            }
            messages.push(message);
        }
        metrics::counter!("triumvir_participant_frames_total").increment(1);
        Some(messages)
    }
}

fn convert<M: TryFrom<Envelope, Error = WireError>>(envelope: Envelope) -> Option<M> {
    let txn = envelope.0;
    M::try_from(envelope)
        .inspect_err(
            |error| tracing::error!(%txn, %error, "this message cannot be sent on this stream"),
        )
        .ok()
}

/// Converts the messages of a received frame. A malformed one is dropped: the protocol tolerates
/// lost messages.
pub(crate) fn received<W, T>(from: &str, messages: Vec<W>) -> Vec<T>
where
    T: TryFrom<W, Error = WireError>,
{
    let convert = |message| {
        T::try_from(message)
            .inspect_err(|error| {
                metrics::counter!("triumvir_participant_malformed_messages_total").increment(1);
                tracing::warn!(from, %error, "dropped a malformed message");
            })
            .ok()
    };
    messages.into_iter().filter_map(convert).collect()
}

/// What a session with a replica reports beside the messages of the protocol.
pub(crate) struct Reports {
    /// Whether this participant is drained. Reported in the first frame and after each change.
    pub(crate) drained: watch::Receiver<bool>,
    /// Why the store cannot be used now. Reported in the first frame and after each change.
    pub(crate) trouble: watch::Receiver<String>,
    /// What else is wrong with the store. Reported in the same way.
    pub(crate) findings: watch::Receiver<v1::Findings>,
    /// How applications recognise the store. Reported in the same way.
    pub(crate) identity: watch::Receiver<String>,
    /// Whether they may carry its vote. Reported in the same way.
    pub(crate) offer: watch::Receiver<Option<v1::CarriedOffer>>,
    /// Answers to the replica's questions.
    pub(crate) answers: mpsc::Receiver<v1::ParticipantFrame>,
    /// The journal's number is reported in each frame.
    pub(crate) rows: Option<Arc<Rows>>,
    /// See [`Rows::raised`]. Each change gets a frame.
    pub(crate) raised: watch::Receiver<()>,
}

/// The frames of a session with a replica. The first frame contains the hello message.
pub(crate) fn participant_frames(
    hello: v1::ParticipantHello,
    queue: mpsc::Receiver<Envelope>,
    reports: Reports,
) -> impl futures::Stream<Item = v1::ParticipantFrame> + Send + 'static {
    let gather = Gather::<v1::ParticipantMessage>::new(queue);
    let first = (Some(hello), gather, reports);
    futures::stream::unfold(first, |(hello, mut gather, mut reports)| async move {
        let Reports {
            drained,
            trouble,
            findings,
            identity,
            offer,
            answers,
            rows,
            raised,
        } = &mut reports;
        let mut frame = v1::ParticipantFrame::default();
        if hello.is_some() {
            frame.hello = hello;
            frame.drained = Some(*drained.borrow_and_update());
            frame.trouble = Some(trouble.borrow_and_update().clone());
            frame.findings = Some(findings.borrow_and_update().clone());
            frame.identity = Some(identity.borrow_and_update().clone());
            frame.offer.clone_from(&offer.borrow_and_update());
        } else {
            tokio::select! {
                messages = gather.next() => frame.messages = messages?,
                Ok(()) = drained.changed() => {
                    frame.drained = Some(*drained.borrow_and_update());
                }
                Ok(()) = trouble.changed() => {
                    frame.trouble = Some(trouble.borrow_and_update().clone());
                }
                Ok(()) = findings.changed() => {
                    frame.findings = Some(findings.borrow_and_update().clone());
                }
                Ok(()) = identity.changed() => {
                    frame.identity = Some(identity.borrow_and_update().clone());
                }
                Ok(()) = offer.changed() => frame.offer.clone_from(&offer.borrow_and_update()),
                Ok(()) = raised.changed() => {}
                Some(answer) = answers.recv() => frame = answer,
            }
        }
        frame.journal_number = rows.as_ref().map_or(0, |rows| rows.number());
        Some((frame, (None, gather, reports)))
    })
}

/// The frames of an exchange with a peer. The first frame contains the hello message.
pub(crate) fn peer_frames(
    hello: v1::PeerHello,
    queue: mpsc::Receiver<Envelope>,
) -> impl futures::Stream<Item = v1::PeerFrame> + Send + 'static {
    let gather = Gather::<v1::PeerMessage>::new(queue);
    futures::stream::unfold((Some(hello), gather), |(hello, mut gather)| async move {
        let frame = match hello {
            Some(hello) => v1::PeerFrame {
                hello: Some(hello),
                messages: Vec::new(),
            },
            None => v1::PeerFrame {
                hello: None,
                messages: gather.next().await?,
            },
        };
        Some((frame, (None, gather)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use triumvir_protocol::Answer;

    fn answer(results: usize) -> Envelope {
        let answer = Answer::Yes {
            results: vec![0; results].into(),
        };
        (
            TxnId::at_millis(1),
            Digest([0; 32]),
            Message::Answer(answer),
        )
    }

    #[tokio::test]
    async fn what_has_gathered_is_one_frame_within_the_limits() {
        let (tx, rx) = mpsc::channel(FRAME_MESSAGES_MAX + 10);
        let mut gather = Gather::<v1::ParticipantMessage>::new(rx);
        for _ in 0..FRAME_MESSAGES_MAX + 1 {
            tx.try_send(answer(0)).unwrap();
        }
        assert_eq!(gather.next().await.unwrap().len(), FRAME_MESSAGES_MAX);
        assert_eq!(gather.next().await.unwrap().len(), 1);
        for _ in 0..3 {
            tx.try_send(answer(FRAME_BYTES_TARGET / 2 - 100)).unwrap();
        }
        assert_eq!(gather.next().await.unwrap().len(), 2);
        drop(tx);
        assert_eq!(gather.next().await.unwrap().len(), 1);
        assert!(gather.next().await.is_none());
    }
}
