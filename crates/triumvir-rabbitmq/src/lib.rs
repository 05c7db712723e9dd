//! RabbitMQ as a participant: messages are published if and only if their transaction commits.
//!
//! [`RabbitMq`] is the broker for [`Messages`](triumvir_messages::Messages), which does everything that
//! does not depend on RabbitMQ.
//!
//! **Repetitions.** RabbitMQ does not recognise a repeated message. After a lost connection or a crash, a
//! queue can get a message twice. Each message has its id in the property `message_id`, so that consumers can
//! recognise it. So this adapter publishes *at least once*.
//!
//! **Messages to nowhere.** Without the flag `mandatory`, RabbitMQ confirms a message that reaches no queue,
//! and drops it. The adapter sets this flag, and repeats such a message until there is a queue.
//!
//! **Messages that RabbitMQ does not take.** It then closes the channel, and all messages that are on their way stay
//! without an answer. So the adapter first tries out what could be refused, in a transaction that it rolls back.

mod address;
mod connection;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use lapin::uri::AMQPUri;
use tokio::runtime::Handle;
use triumvir_messages::{Broker, BrokerError, Message, read_user};

use crate::address::Address;
pub use crate::connection::RabbitMqConnection;
use crate::connection::{Unanswered, check_headers};

/// Names of queues and headers, and message ids, have a length of one byte.
const NAME_BYTES_MAX: usize = 255;

/// The limit of a server with default settings. Used until the first connection.
const FRAME_BYTES_MAX: u32 = 128 << 10;

/// Headers with more destinations of a message: <https://www.rabbitmq.com/docs/sender-selected>.
const RESERVED: [&str; 2] = ["CC", "BCC"];

/// A RabbitMQ server.
#[derive(Clone, Debug)]
pub struct RabbitMq {
    uri: AMQPUri,
    user_file: Option<PathBuf>,
    participant: String,
    /// The largest frame that the server accepts.
    frame_bytes_max: Arc<AtomicU32>,
    unanswered: Unanswered,
    /// Where the client library runs its tasks.
    runtime: Option<Handle>,
}

impl RabbitMq {
    /// The server in `url`: `amqp://user:password@host:5672/vhost`. The user may also be in `user_file`, as
    /// `user:password`.
    ///
    /// If this is called in a tokio runtime, that must outlive all connections: the client library has a thread for each,
    /// and needs the runtime to end it. So do not call it in the runtime of a copy's term.
    ///
    /// # Errors
    ///
    /// The URL is not valid.
    pub fn new(url: &str, user_file: Option<PathBuf>, participant: &str) -> Result<Self, String> {
        Ok(Self {
            uri: url.parse()?,
            user_file,
            participant: participant.to_owned(),
            frame_bytes_max: Arc::new(AtomicU32::new(FRAME_BYTES_MAX)),
            unanswered: Unanswered::default(),
            runtime: Handle::try_current().ok(),
        })
    }
}

impl Broker for RabbitMq {
    const KIND: &'static str = "rabbitmq";
    const CARRIES_BYTES: bool = true;

    type Connection = RabbitMqConnection;

    async fn connect(&self) -> Result<RabbitMqConnection, BrokerError> {
        let mut uri = self.uri.clone();
        if let Some(file) = &self.user_file {
            let user = read_user(file)?;
            let (user, password) = user.split_once(':').ok_or_else(|| {
                BrokerError::Lost(format!("{} does not contain USER:PASSWORD", file.display()))
            })?;
            let found = &mut uri.authority.userinfo;
            (found.username, found.password) = (user.to_owned(), password.to_owned());
        }
        let unanswered = self.unanswered.clone();
        let runtime = self.runtime.clone().unwrap_or_else(Handle::current);
        let connection = RabbitMqConnection::open(uri, &self.participant, unanswered, &runtime);
        let connection = connection.await?;
        let limit = connection.frame_bytes_max();
        self.frame_bytes_max.store(limit, Ordering::Relaxed);
        Ok(connection)
    }

    fn check(&self, message: &Message) -> Result<(), String> {
        let Address { exchange, key } = Address::read(&message.to)?;
        let names = message.headers.keys().map(String::as_str);
        for name in names.clone().chain([exchange, key]) {
            if name.len() > NAME_BYTES_MAX {
                return Err(format!("{name:?} is longer than {NAME_BYTES_MAX} bytes"));
            }
            if name.contains('\0') {
                return Err(format!("{name:?} has the character NUL"));
            }
        }
        if let Some(name) = names.into_iter().find(|name| RESERVED.contains(name)) {
            return Err(format!(
                "the header {name:?} is reserved for RabbitMQ itself"
            ));
        }
        check_headers(message, self.frame_bytes_max.load(Ordering::Relaxed))
    }

    fn covers(pattern: &str, to: &str) -> bool {
        Address::read(to).is_ok_and(|address| address.route() == pattern)
    }
}
