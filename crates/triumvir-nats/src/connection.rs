//! A connection to NATS JetStream.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull};
use async_nats::jetstream::context::{
    AccountErrorKind, GetStreamByNameErrorKind, PublishErrorKind,
};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::{
    Config, ConsumerErrorKind, Info, LastRawMessageErrorKind, RetentionPolicy, Stream,
};
use async_nats::jetstream::{self, Context};
use async_nats::{Client, HeaderMap};
use futures::StreamExt as _;
use triumvir_messages::{BrokerError, Connection, Mark, Message, Route};

use crate::bytes;
use crate::forbidden::Forbidden;
use crate::subject::covers;

/// How many messages are read at once.
const READ_MAX: usize = 1000;

/// The server removes the reader of a stream after this time without a request.
const READER_KEPT: Duration = Duration::from_secs(30);

/// An open connection.
#[derive(Debug)]
pub struct NatsConnection {
    client: Client,
    context: Context,
    forbidden: Forbidden,
    /// Part of the id of every message of this participant.
    own: String,
}

impl NatsConnection {
    pub(crate) fn new(client: Client, forbidden: Forbidden, participant: &str) -> Self {
        Self {
            forbidden,
            context: jetstream::new(client.clone()),
            client,
            own: format!("/{participant}/"),
        }
    }

    /// Adds the ids of this participant's messages that `stream` has after `position`.
    async fn read(
        &self,
        stream: Stream,
        position: u64,
        ids: &mut HashSet<String>,
    ) -> Result<(), BrokerError> {
        let Info { config, state, .. } = stream.cached_info();
        // Consumed messages are deleted in the other kinds of streams, and they allow no second reader.
        if config.retention != RetentionPolicy::Limits || state.last_sequence == position {
            return Ok(());
        }
        let last = state.last_sequence;
        // A stream that was deleted and created again begins with 1.
        let start_sequence = if last < position { 1 } else { position + 1 };
        let reader = pull::Config {
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence },
            ack_policy: AckPolicy::None,
            headers_only: true,
            inactive_threshold: READER_KEPT,
            ..pull::Config::default()
        };
        let reader = match stream.create_consumer(reader).await {
            Ok(reader) => reader,
            // The stream has as many consumers as it may have, for example.
            Err(error) if matches!(error.kind(), ConsumerErrorKind::JetStream(_)) => {
                return self.read_each(&stream, start_sequence..=last, ids).await;
            }
            Err(error) => return Err(lost(error)),
        };
        loop {
            let messages = reader.fetch().max_messages(READ_MAX).messages().await;
            let mut messages = messages.map_err(lost)?;
            let mut reached = None;
            while let Some(message) = messages.next().await {
                let message = message.map_err(lost)?;
                if let Some(headers) = &message.headers {
                    self.add_own(headers, ids);
                }
                reached = Some(message.info().map_err(lost)?.stream_sequence);
            }
            if reached.is_none_or(|reached| reached >= last) {
                return Ok(());
            }
        }
    }

    /// Like [`Self::read`], with one request for each message.
    async fn read_each(
        &self,
        stream: &Stream,
        sequences: RangeInclusive<u64>,
        ids: &mut HashSet<String>,
    ) -> Result<(), BrokerError> {
        for sequence in sequences {
            match stream.get_raw_message(sequence).await {
                Ok(message) => self.add_own(&message.headers, ids),
                Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => {}
                Err(error) => return Err(lost(error)),
            }
        }
        Ok(())
    }

    /// Adds the id of a message, if it is of this participant.
    fn add_own(&self, headers: &HeaderMap, ids: &mut HashSet<String>) {
        let id = headers.get(NATS_MESSAGE_ID).map(ToString::to_string);
        ids.extend(id.filter(|id| id.contains(&self.own)));
    }
}

impl Connection for NatsConnection {
    fn is_open(&self) -> bool {
        self.client.connection_state() == State::Connected
    }

    async fn route(&self, to: &str) -> Result<Route, BrokerError> {
        self.accepts(&Message::empty(to)).await
    }

    async fn accepts(&self, message: &Message) -> Result<Route, BrokerError> {
        let to = message.to.as_str();
        if self.forbidden.contains(to) {
            return Err(forbidden(to));
        }
        let name = match self.context.stream_by_subject(to).await {
            Ok(name) => name,
            Err(error) if error.kind() == GetStreamByNameErrorKind::NotFound => {
                let why = format!("no stream of NATS JetStream stores the subject {to:?}");
                return Err(BrokerError::Refused(why));
            }
            Err(error) => match self.context.query_account().await {
                Err(why) if why.kind() == AccountErrorKind::JetStreamUnavailable => {
                    let why = "the NATS server has no JetStream: start it with `nats-server -js`";
                    return Err(lost(why));
                }
                _ => return Err(lost(error)),
            },
        };
        let stream = self.context.get_stream(name).await.map_err(lost)?;
        let Info { config, state, .. } = stream.cached_info();
        check(config, bytes(message)).map_err(BrokerError::Refused)?;
        let mut patterns = config.subjects.iter();
        let pattern = patterns.find(|pattern| covers(pattern, to));
        Ok(Route {
            pattern: pattern.map_or(to, String::as_str).to_owned(),
            last: Some(Mark {
                store: config.name.clone(),
                position: state.last_sequence,
            }),
        })
    }

    async fn send(
        &self,
        message: &Message,
    ) -> impl Future<Output = Result<Option<Mark>, BrokerError>> + Send {
        self.send_bytes(message, message.data.as_bytes()).await
    }

    async fn send_bytes(
        &self,
        message: &Message,
        data: &[u8],
    ) -> impl Future<Output = Result<Option<Mark>, BrokerError>> + Send {
        let mut headers = HeaderMap::new();
        for (name, value) in &message.headers {
            headers.insert(name.as_str(), value.as_str());
        }
        let publish = PublishMessage::build()
            .payload(data.to_vec().into())
            .headers(headers)
            .message_id(&message.id);
        let refused = self.forbidden.refused(&message.to);
        let sent = self.context.send_publish(message.to.clone(), publish).await;
        async move {
            let confirmed = async {
                match sent {
                    Ok(confirmation) => confirmation.await,
                    Err(error) => Err(error),
                }
            };
            let confirmed = tokio::select! {
                confirmed = confirmed => confirmed,
                () = refused => return Err(forbidden(&message.to)),
            };
            let confirmed = confirmed.map_err(|error| match error.kind() {
                PublishErrorKind::TimedOut
                | PublishErrorKind::BrokenPipe
                | PublishErrorKind::MaxAckPending => lost(error),
                _ if !self.is_open() => lost(error),
                _ => BrokerError::Refused(error.to_string()),
            })?;
            Ok(Some(Mark {
                store: confirmed.stream,
                position: confirmed.sequence,
            }))
        }
    }

    async fn stored_after(&self, marks: Vec<Mark>) -> Result<HashSet<String>, BrokerError> {
        let mut ids = HashSet::new();
        for Mark { store, position } in marks {
            match self.context.get_stream(&store).await {
                Ok(stream) => self.read(stream, position, &mut ids).await?,
                Err(error) if is_missing(&error) => {}
                Err(error) => return Err(lost(error)),
            }
        }
        Ok(ids)
    }
}

/// Refuses a message that the stream can never store, or never confirm.
fn check(stream: &Config, bytes: usize) -> Result<(), String> {
    let name = &stream.name;
    match usize::try_from(stream.max_message_size) {
        _ if stream.sealed => Err(format!("the stream {name} is sealed")),
        _ if stream.no_ack => Err(format!("the stream {name} confirms no messages (`no_ack`)")),
        Ok(max) if max > 0 && bytes > max => Err(format!(
            "the message has {bytes} bytes with its headers; the stream {name} accepts {max} (`max_msg_size`)"
        )),
        _ => Ok(()),
    }
}

fn forbidden(subject: &str) -> BrokerError {
    BrokerError::Refused(format!("this user may not publish to {subject:?}"))
}

/// Whether the stream was deleted.
fn is_missing(error: &jetstream::context::GetStreamError) -> bool {
    use jetstream::ErrorCode;
    use jetstream::context::GetStreamErrorKind::JetStream;
    matches!(error.kind(), JetStream(error) if error.error_code() == ErrorCode::STREAM_NOT_FOUND)
}

fn lost(error: impl ToString) -> BrokerError {
    BrokerError::Lost(error.to_string())
}
