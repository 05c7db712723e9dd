//! What the crate of a broker implements if messages have no keys, and go out one by one. Others implement
//! [`records`](crate::records).

use std::collections::{BTreeMap, HashSet};
use std::fmt::{Debug, Display};
use std::future::ready;
use std::path::Path;

/// How the text of a refused login begins.
const LOGIN_REFUSED: &str = "the broker refuses the user or the password";

/// A message broker. It does not connect before [`Broker::connect`] is called.
pub trait Broker: Debug + Send + Sync + 'static {
    /// The kind of participant, such as `nats`.
    const KIND: &'static str;

    /// Whether it carries content that is no text. Then implement [`Connection::send_bytes`]. The checks get a text of
    /// the same length.
    const CARRIES_BYTES: bool = false;

    /// An open connection.
    type Connection: Connection;

    /// Opens a connection.
    fn connect(&self) -> impl Future<Output = Result<Self::Connection, BrokerError>> + Send;

    /// Refuses a message that the broker can never accept, for example because it is too large. Does
    /// not ask the broker.
    ///
    /// # Errors
    ///
    /// The reason, for people.
    fn check(&self, message: &Message) -> Result<(), String>;

    /// Whether messages to `to` take this route. See [`Route::pattern`].
    fn covers(pattern: &str, to: &str) -> bool {
        pattern == to
    }
}

/// An open connection to a broker. All calls have a timeout, which the caller sets.
pub trait Connection: Debug + Send + Sync + 'static {
    /// Whether the connection still works, as far as is known.
    fn is_open(&self) -> bool;

    /// Why the broker takes no messages for now, for example because it is short of memory. Meanwhile, no answer
    /// is late, and the connection stays.
    fn blocked(&self) -> Option<String> {
        None
    }

    /// Asks the broker where messages to `to` go.
    fn route(&self, to: &str) -> impl Future<Output = Result<Route, BrokerError>> + Send;

    /// Like [`Self::route`], and asks whether the broker would take this message: whether the user may publish there, and
    /// whether the message is small enough. Publishes nothing.
    fn accepts(
        &self,
        message: &Message,
    ) -> impl Future<Output = Result<Route, BrokerError>> + Send {
        self.route(&message.to)
    }

    /// Sends a message. The future that it returns waits until the broker has stored the message.
    ///
    /// The broker must store messages in the order in which they are sent, so that several can be on their way.
    fn send(
        &self,
        message: &Message,
    ) -> impl Future<Output = impl Future<Output = Result<Option<Mark>, BrokerError>> + Send> + Send;

    /// Like [`Self::send`], with `data` as the content. Called only if [`Broker::CARRIES_BYTES`].
    fn send_bytes(
        &self,
        _message: &Message,
        _data: &[u8],
    ) -> impl Future<Output = impl Future<Output = Result<Option<Mark>, BrokerError>> + Send> + Send
    {
        let why = "the broker carries only text".to_owned();
        ready(ready(Err(BrokerError::Refused(why))))
    }

    /// Returns the ids of all messages that the broker has stored after `marks`. Called before
    /// messages are repeated, because their confirmations may be lost.
    ///
    /// A broker that cannot be asked returns nothing. Then consumers get such messages twice.
    fn stored_after(
        &self,
        marks: Vec<Mark>,
    ) -> impl Future<Output = Result<HashSet<String>, BrokerError>> + Send {
        drop(marks);
        async { Ok(HashSet::new()) }
    }
}

/// A message to publish.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The same for every repetition, and different for all other messages.
    pub id: String,
    /// Where it goes: a subject or a queue, for example.
    pub to: String,
    /// Its content.
    pub data: String,
    /// Its headers.
    pub headers: BTreeMap<String, String>,
}

impl Message {
    /// An empty message, to ask where it would go.
    #[must_use]
    pub fn empty(to: &str) -> Self {
        Self {
            id: String::new(),
            to: to.to_owned(),
            data: String::new(),
            headers: BTreeMap::new(),
        }
    }

    /// Its size: the id, the content, and each header with four more bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + value.len() + 4);
        self.id.len() + self.data.len() + headers.sum::<usize>()
    }
}

/// Where the broker puts messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// The destinations that take this route, for [`Broker::covers`].
    pub pattern: String,
    /// The last message that the broker has there. `None` if the broker cannot be asked later what it has stored.
    pub last: Option<Mark>,
}

/// A position in a store of the broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mark {
    /// The name of the store, such as a stream.
    pub store: String,
    /// The position there. Later messages have higher ones.
    pub position: u64,
}

/// Why the broker has not done what it was asked for.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BrokerError {
    /// The broker has answered that it does not accept the message now. The message is not stored.
    #[error("{0}")]
    Refused(String),
    /// There is no answer. The message may be stored or not.
    #[error("{0}")]
    Lost(String),
}

impl BrokerError {
    /// The broker has refused a login with these `words`. Only an operator can change that, so clients are not told to retry.
    #[must_use]
    pub fn login(words: impl Display) -> Self {
        Self::Lost(format!("{LOGIN_REFUSED}: {words}"))
    }
}

/// Whether the cause of an outage is that of [`BrokerError::login`].
pub(crate) fn says_login_refused(why: &str) -> bool {
    why.contains(LOGIN_REFUSED)
}

/// Reads a file that contains the user for the broker.
///
/// # Errors
///
/// The file cannot be read. It may be written again later, so this counts as a lost connection.
pub fn read_user(file: &Path) -> Result<String, BrokerError> {
    let text = triumvir_wire::text::read_text(file);
    let text = text.map_err(|error| BrokerError::Lost(format!("{}: {error}", file.display())))?;
    Ok(text.trim().to_owned())
}
