//! A connection to RabbitMQ.

use std::collections::HashSet;
use std::sync::Arc;

use lapin::message::BasicReturnMessage;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions};
use lapin::protocol::AMQPErrorKind;
use lapin::types::{AMQPValue, FieldTable, LongString, ShortString};
use lapin::uri::AMQPUri;
use lapin::{
    BasicProperties, Channel, Confirmation, ConnectionProperties, Error, ErrorKind,
    PublisherConfirm,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use triumvir_messages::{BrokerError, Connection, Mark, Message, Route};

use crate::address::Address;

/// The delivery mode of messages that survive a restart of the server.
const PERSISTENT: u8 = 2;

/// How often a trial is repeated if the server has closed its channel before the reason was asked for.
const TRIALS_MAX: u32 = 3;

/// An open connection.
#[derive(Debug)]
pub struct RabbitMqConnection {
    connection: lapin::Connection,
    /// Publishes. The server closes it when it does not take a message.
    channel: Channel,
    /// Exchanges to which this user may publish.
    exchanges: Mutex<HashSet<String>>,
    unanswered: Unanswered,
}

/// The ids of the messages without an answer, also those of lost connections. Each of these may be the reason why the
/// server has closed the channel. So it is tried out before it is sent again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unanswered(Arc<Mutex<HashSet<String>>>);

impl Unanswered {
    fn lock(&self) -> MutexGuard<'_, HashSet<String>> {
        self.0.lock()
    }
}

impl RabbitMqConnection {
    pub(crate) async fn open(
        uri: AMQPUri,
        participant: &str,
        unanswered: Unanswered,
        runtime: &Handle,
    ) -> Result<Self, BrokerError> {
        let name = format!("triumvir/{participant}");
        let properties = ConnectionProperties::default().with_connection_name(name.into());
        // The library keeps the runtime in which it connects. The task ends if this call is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(lapin::Connection::connect_uri(uri, properties), runtime);
        let Some(Ok(connection)) = task.join_next().await else {
            return Err(BrokerError::Lost("the process stops".to_owned()));
        };
        let connection = connection.map_err(|error| match error.to_string() {
            words if words.contains("ACCESS_REFUSED") => BrokerError::login(words),
            _ => lost(&error),
        })?;
        let channel = connection.create_channel().await;
        let channel = channel.map_err(|error| lost(&error))?;
        let confirm = channel.confirm_select(ConfirmSelectOptions::default());
        confirm.await.map_err(|error| lost(&error))?;
        Ok(Self {
            connection,
            channel,
            exchanges: Mutex::default(),
            unanswered,
        })
    }

    /// The largest frame that the server accepts.
    pub(crate) fn frame_bytes_max(&self) -> u32 {
        self.connection.configuration().frame_max()
    }

    /// Asks the server whether it would take this message.
    async fn try_out(&self, message: &Message, address: Address<'_>) -> Result<(), BrokerError> {
        check_headers(message, self.frame_bytes_max()).map_err(BrokerError::Refused)?;
        let mut trials = 1;
        loop {
            match self.begin_to_publish(message, address).await {
                Err(error)
                    if matches!(error.kind(), ErrorKind::InvalidChannelState(..))
                        && self.connection.status().connected()
                        && trials < TRIALS_MAX =>
                {
                    trials += 1;
                }
                ended => return ended.map_err(|error| explain(&error)),
            }
        }
    }

    /// Publishes a message in a transaction that is rolled back. The server checks the exchange, the rights and the size
    /// at once, but publishes only at the commit: <https://www.rabbitmq.com/docs/semantics>. A refusal closes the
    /// channel, so this takes a new one.
    async fn begin_to_publish(&self, message: &Message, address: Address<'_>) -> Result<(), Error> {
        let channel = self.connection.create_channel().await?;
        channel.tx_select().await?;
        let (published, rolled_back) = tokio::join!(
            publish(&channel, message, message.data.as_bytes(), address),
            channel.tx_rollback()
        );
        rolled_back?;
        published?;
        channel.close(200, ShortString::default()).await
    }

    /// Checks that a queue exists. A refusal closes the channel, so this takes a new one.
    async fn find_queue(&self, name: &str) -> Result<(), Error> {
        let channel = self.connection.create_channel().await?;
        let options = QueueDeclareOptions {
            passive: true,
            ..QueueDeclareOptions::default()
        };
        let found = channel.queue_declare(name.into(), options, FieldTable::default());
        found.await?;
        channel.close(200, ShortString::default()).await
    }

    /// Sends a message, and returns the future answer.
    async fn publish(
        &self,
        message: &Message,
        data: &[u8],
    ) -> Result<PublisherConfirm, BrokerError> {
        let address = Address::read(&message.to).map_err(BrokerError::Refused)?;
        let exchange = address.exchange;
        let exchanges = || self.exchanges.lock();
        let is_new = self.unanswered.lock().insert(message.id.clone());
        if !is_new || !exchanges().contains(exchange) {
            self.try_out(message, address).await?;
            exchanges().insert(exchange.to_owned());
        }
        check_headers(message, self.frame_bytes_max()).map_err(BrokerError::Refused)?;
        let sent = publish(&self.channel, message, data, address).await;
        sent.map_err(|error| lost(&error))
    }
}

/// Sends a message on this channel.
async fn publish(
    channel: &Channel,
    message: &Message,
    data: &[u8],
    address: Address<'_>,
) -> Result<PublisherConfirm, Error> {
    let mut headers = FieldTable::default();
    for (name, value) in &message.headers {
        let value = AMQPValue::LongString(LongString::from(value.as_str()));
        headers.insert(name.as_str().into(), value);
    }
    let properties = BasicProperties::default()
        .with_message_id(message.id.as_str().into())
        .with_delivery_mode(PERSISTENT)
        .with_headers(headers);
    let options = BasicPublishOptions {
        mandatory: true,
        ..BasicPublishOptions::default()
    };
    let (exchange, key) = (address.exchange.into(), address.key.into());
    let sent = channel.basic_publish(exchange, key, options, data, properties);
    sent.await
}

/// All properties of a message must fit into one frame. Otherwise the server closes the connection.
pub(crate) fn check_headers(message: &Message, frame_bytes_max: u32) -> Result<(), String> {
    /// Everything in the frame besides the id and the headers.
    const REST: usize = 32;
    let headers = message.headers.iter();
    // A byte for the length of the name, one for the type of the value, and four for its length.
    let headers = headers.map(|(name, value)| name.len() + value.len() + 6);
    let bytes = REST + message.id.len() + headers.sum::<usize>();
    match frame_bytes_max as usize {
        max if max > 0 && bytes > max => Err(format!(
            "its headers have {bytes} bytes; the server accepts {max} (`frame_max`)"
        )),
        _ => Ok(()),
    }
}

impl Connection for RabbitMqConnection {
    fn is_open(&self) -> bool {
        self.connection.status().connected() && self.channel.status().connected()
    }

    fn blocked(&self) -> Option<String> {
        let blocked = self.connection.status().blocked();
        blocked.then(|| "RabbitMQ is short of memory or disk space (`connection.blocked`)".into())
    }

    async fn route(&self, to: &str) -> Result<Route, BrokerError> {
        self.accepts(&Message::empty(to)).await
    }

    async fn accepts(&self, message: &Message) -> Result<Route, BrokerError> {
        let address = Address::read(&message.to).map_err(BrokerError::Refused)?;
        if address.exchange.is_empty() {
            let found = self.find_queue(address.key).await;
            found.map_err(|error| explain(&error))?;
        }
        self.try_out(message, address).await?;
        Ok(Route {
            pattern: address.route(),
            last: None,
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
        let sent = self.publish(message, data).await;
        async move {
            let confirmed = sent?.await.map_err(|error| lost(&error))?;
            self.unanswered.lock().remove(&message.id);
            match confirmed {
                Confirmation::Ack(None) => Ok(None),
                Confirmation::Ack(Some(returned)) | Confirmation::Nack(Some(returned)) => {
                    Err(BrokerError::Refused(reason(&returned)))
                }
                Confirmation::Nack(None) => {
                    let why = "RabbitMQ could not store the message";
                    Err(BrokerError::Refused(why.to_owned()))
                }
                Confirmation::NotRequested => {
                    let why = "RabbitMQ does not confirm messages on this channel";
                    Err(BrokerError::Lost(why.to_owned()))
                }
            }
        }
    }
}

/// Why RabbitMQ has returned a message.
fn reason(returned: &BasicReturnMessage) -> String {
    match returned.reply_code {
        312 => "the message reaches no queue".to_owned(),
        _ => format!("RabbitMQ has returned the message: {}", returned.reply_text),
    }
}

/// Tells the answer that a message cannot be published from a failure of the connection.
fn explain(error: &Error) -> BrokerError {
    match error.kind() {
        ErrorKind::ProtocolError(answer) if matches!(answer.kind(), AMQPErrorKind::Soft(_)) => {
            BrokerError::Refused(answer.get_message().to_string())
        }
        _ => lost(error),
    }
}

fn lost(error: &Error) -> BrokerError {
    match error.kind() {
        // The client library has sent nothing.
        ErrorKind::SerialisationError(_) => BrokerError::Refused(error.to_string()),
        _ => BrokerError::Lost(error.to_string()),
    }
}
