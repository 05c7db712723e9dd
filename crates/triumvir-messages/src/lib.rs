//! What all adapters of message brokers share.
//!
//! The messages of a transaction are in its commit request. They are published if and only if the
//! transaction commits:
//!
//! 1. At can-commit, the adapter checks the messages and writes them to its data folder, together
//!    with its vote.
//! 2. At do-commit, it puts them into the *outbox*: the committed messages that the broker has not
//!    confirmed. With this the branch is committed. So a broker that is down does not delay
//!    transactions.
//! 3. The publisher sends the messages of the outbox in the order of the decisions, and repeats each
//!    one until the broker confirms it.
//!
//! A crash between the broker's confirmation and the journal leaves a message in the outbox that is
//! already published. Each message therefore has an id that never changes: `<txn>/<participant>/<n>`.
//! For the row of an application's outbox, a UUID that follows from the row takes the place of the transaction.
//!
//! If the journal is in a database, the outbox is there too, and a standby goes on with it.
//!
//! To add a broker, implement [`Broker`] and [`Connection`], or those of [`records`], and pass the broker to [`Messages`]. It is
//! the [`Resource`](triumvir_participant::Resource) for the participant's runtime. docs/internals/adapters.md
//! shows all steps.

mod backlog;
mod broker;
mod deliveries;
mod findings;
mod inherited;
mod journal;
mod marks;
mod operators;
mod part;
mod pauses;
mod publisher;
#[doc(hidden)]
pub mod queue;
pub mod records;
mod refused;
mod resource;
mod routes;
#[doc(hidden)]
pub mod selection;
mod shared;
mod silence;
mod usage;

pub use broker::{Broker, BrokerError, Connection, Mark, Message, Route, read_user};
pub use journal::survives;
#[doc(hidden)]
pub use marks::Marks;
pub use resource::{Messages, StartError};
pub use shared::MessagesConfig;
#[doc(hidden)]
pub use triumvir_adapter::unwind::survive_panic;
#[cfg(feature = "failpoints")]
pub use triumvir_participant::failpoint;
pub use triumvir_wire::items;
