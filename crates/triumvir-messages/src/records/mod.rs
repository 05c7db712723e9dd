//! What the crate of a broker implements if messages have keys, or are stored in batches.
//!
//! # Batches with a receipt
//!
//! A broker with transactions stores a [`Batch`] together with its receipt, or nothing of it.
//!
//! 1. The journal gets the batch's members and its receipt. That is durable **before** [`Connection::store`].
//! 2. The next batch is written together with the confirmation of this one. So at most one batch is in doubt, and
//!    `store` may delete all earlier receipts.
//! 3. After a failure there is a new connection, which shuts out all former ones. [`Connection::find`] then says
//!    whether the batch is stored. If not, its messages go into a new batch, with a new receipt.
//!
//! A former holder that connects late cannot write to the journal, so it never gets to `store`. That is why nothing else
//! may change a receipt.

mod plain;
mod record;
mod undelivered;

use std::collections::HashSet;
use std::fmt::Debug;
use std::future::ready;
use std::time::Duration;

pub use triumvir_wire::document::publish::Value;

pub(crate) use self::record::is_row;
pub use self::record::{Limits, Record};
pub use self::undelivered::Undelivered;
use crate::{BrokerError, Mark, MessagesConfig};

/// A message broker. It does not connect before [`Broker::connect`] is called.
pub trait Broker: Debug + Send + Sync + 'static {
    /// The kind of participant, such as `kafka`.
    const KIND: &'static str;

    /// An open connection.
    type Connection: Connection;

    /// The settings that suit this broker.
    #[must_use]
    fn defaults() -> MessagesConfig {
        MessagesConfig::default()
    }

    /// Opens a connection. If it [has receipts](Connection::has_receipts), no former connection of `owner` can store
    /// anything after this has returned.
    fn connect(
        &self,
        owner: &Owner,
    ) -> impl Future<Output = Result<Self::Connection, BrokerError>> + Send;

    /// Logs in with a new connection, and closes it. Standbys call this too, so it must not publish, nor disturb another
    /// connection of the participant.
    fn check_login(&self) -> impl Future<Output = Result<(), BrokerError>> + Send {
        async { Ok(()) }
    }

    /// Refuses a message that the broker can never accept, or a field that it cannot carry. Does not ask the broker.
    ///
    /// # Errors
    ///
    /// The reason, for people.
    fn check(&self, record: &Record) -> Result<(), String>;

    /// Whether messages to `to` take this route. See [`Route::pattern`].
    fn covers(pattern: &str, to: &str) -> bool {
        pattern == to
    }
}

/// An open connection to a broker. All calls have a timeout, which the caller sets.
///
/// With receipts, implement [`store`](Self::store) and [`find`](Self::find). Without, implement [`send`](Self::send),
/// [`send_atomically`](Self::send_atomically) or [`deliver`](Self::deliver).
pub trait Connection: Debug + Send + Sync + 'static {
    /// Whether the connection still works, as far as is known.
    fn is_open(&self) -> bool;

    /// Why the broker takes no messages for now. Meanwhile, no answer is late, and the connection stays.
    fn blocked(&self) -> Option<String> {
        None
    }

    /// Asks the broker whether the user may publish to the destination of `record`, and what its limits are. Publishes
    /// nothing. Several calls run at the same time, also during `store`.
    fn accepts(&self, record: &Record) -> impl Future<Output = Result<Route, BrokerError>> + Send;

    /// Whether messages go out in batches with a receipt.
    fn has_receipts(&self) -> bool {
        false
    }

    /// What names the place of the receipts, such as the id of the broker's cluster. No other place is asked about a batch.
    fn place(&self) -> &str {
        ""
    }

    /// Stores all of `batch` with its receipt, or nothing. Returns the position of its last message in each store.
    ///
    /// Each connection begins with an empty batch, and gets another every hour. So there is an earlier
    /// receipt to show that a batch is absent.
    fn store(&self, _batch: &Batch<'_>) -> impl Future<Output = Result<Vec<Mark>, Failure>> + Send {
        async { Err(Failure::Unsure(Blame::Unknown, NO_RECEIPTS.to_owned())) }
    }

    /// The same with the transaction of each record, which the id of an outbox's message does not name.
    #[doc(hidden)]
    fn store_of(
        &self,
        batch: &Batch<'_>,
        _txns: &[String],
    ) -> impl Future<Output = Result<Vec<Mark>, Failure>> + Send {
        self.store(batch)
    }

    /// Whether a former connection has stored `batch`, which is not empty. All its messages would be after `marks`. Must
    /// change no receipt.
    fn find(
        &self,
        _batch: &Batch<'_>,
        _marks: &[Mark],
    ) -> impl Future<Output = Result<Found, BrokerError>> + Send {
        async { Ok(Found::Unknown(NO_RECEIPTS.to_owned())) }
    }

    /// Sends a message. The future that it returns waits until the broker has stored the message.
    ///
    /// The broker must store messages in the order in which they are sent, so that several can be on their way.
    fn send(
        &self,
        _record: &Record,
    ) -> impl Future<Output = impl Future<Output = Result<Option<Mark>, Failure>> + Send> + Send
    {
        let why = "the broker takes only batches".to_owned();
        ready(ready(Err(Failure::Unsure(Blame::Unknown, why))))
    }

    /// Whether a connection without receipts has [`send_atomically`](Self::send_atomically) in place of [`send`](Self::send).
    fn has_transactions(&self) -> bool {
        false
    }

    /// The header by which the broker drops duplicates, if consumers know a message by another one. Each message gets it with
    /// an id from its transaction, so the broker does not drop a row that an operator sends again.
    #[doc(hidden)]
    fn duplicate_header(&self) -> Option<&'static str> {
        None
    }

    /// Stores all of `records` in one transaction, or none. Commits only if `is_holder` succeeds, which is awaited last.
    ///
    /// A single message that the broker has already counts as stored. After a refusal, each message is sent alone.
    fn send_atomically(
        &self,
        _records: &[&Record],
        _is_holder: impl Future<Output = Result<(), BrokerError>> + Send,
    ) -> impl Future<Output = Result<(), Failure>> + Send {
        let why = "the broker has no transactions".to_owned();
        ready(Err(Failure::Unsure(Blame::Unknown, why)))
    }

    /// Whether each destination is a server of its own. Then a connection without receipts has [`deliver`](Self::deliver) in
    /// place of [`send`](Self::send).
    fn has_receivers(&self) -> bool {
        false
    }

    /// How many receivers there are.
    #[doc(hidden)]
    fn receivers(&self) -> usize {
        0
    }

    /// For how long a message is retried at its receiver. `None` for ever.
    #[doc(hidden)]
    fn retry_for(&self) -> Option<Duration> {
        None
    }

    /// Which of the broker's settings can lose confirmed messages that have taken these routes.
    #[doc(hidden)]
    fn caution(&self, _routes: &[String]) -> Option<String> {
        None
    }

    /// Says so in a clause if the broker no longer has the batch with the receipt that it has `confirmed` last.
    #[doc(hidden)]
    fn loss(
        &self,
        _confirmed: u64,
    ) -> impl Future<Output = Result<Option<String>, BrokerError>> + Send {
        async { Ok(None) }
    }

    /// Gives a message to its receiver, and waits for the confirmation. Up to [`MessagesConfig::in_flight_max`] calls run at the
    /// same time for each receiver, but only one for each of its keys. Messages without a key have no order.
    fn deliver(&self, _record: &Record) -> impl Future<Output = Result<(), Undelivered>> + Send {
        let why = "the broker has no receivers".to_owned();
        ready(Err(Undelivered::away(why)))
    }

    /// Returns the ids of all messages that the broker has stored after `marks`. Called before messages are
    /// [sent](Self::send) again.
    fn stored_after(
        &self,
        _marks: Vec<Mark>,
    ) -> impl Future<Output = Result<HashSet<String>, BrokerError>> + Send {
        async { Ok(HashSet::new()) }
    }
}

const NO_RECEIPTS: &str = "this broker keeps no receipts";

/// Who publishes. All copies of a participant are the same owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Owner {
    /// The participant's name: lowercase letters, digits and hyphens.
    pub participant: String,
    /// `triumvir.PARTICIPANT.NUMBER`. The number tells clusters apart, which often have the same name: it is when the
    /// cluster first registered the participant's name.
    pub id: String,
    /// The [patterns](Route::pattern) of all routes that it has used.
    pub routes: Vec<String>,
}

/// Where the broker puts messages.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Route {
    /// The destinations that take this route, for [`Broker::covers`].
    pub pattern: String,
    /// The last message in each store that the route leads to. Empty if the broker cannot be asked what it has stored.
    pub last: Vec<Mark>,
    /// They are checked for each message, also while the broker is down.
    pub limits: Limits,
}

impl Route {
    /// The last of the stores, so that a route with a further partition is a different one.
    pub(crate) fn store(&self) -> &str {
        self.last.last().map_or("", |last| &last.store)
    }
}

/// Messages that the broker stores in one transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch<'a> {
    /// Higher than that of every earlier batch in the journal. It is at least the time in microseconds, so that a journal
    /// that is new or restored repeats no receipt.
    pub receipt: u64,
    /// In the order of the decisions.
    pub records: Vec<&'a Record>,
}

/// What has become of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found {
    /// The broker has its receipt, or one of its messages.
    Stored,
    /// There is evidence that it is not stored, and it never will be.
    Absent,
    /// There is no evidence, for this reason. Nothing is published until an operator decides.
    Unknown(String),
}

/// Why a message or a batch is not confirmed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Failure {
    /// It is certainly not stored, and the connection can go on.
    Refused(Blame, String),
    /// It may be stored. The connection is replaced.
    Unsure(Blame, String),
}

/// What has caused a [`Failure`]. That waits for a while, and the other messages go on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Blame {
    /// Every message to this destination would fail.
    Destination(String),
    /// The message with this id. Later ones with the same destination and key wait with it.
    Message(String),
    /// The batch is halved until the cause is alone.
    Unknown,
}

impl From<BrokerError> for Failure {
    fn from(error: BrokerError) -> Self {
        match error {
            BrokerError::Refused(why) => Self::Refused(Blame::Unknown, why),
            BrokerError::Lost(why) => Self::Unsure(Blame::Unknown, why),
        }
    }
}
