//! Relays the rows of an application's outbox table to brokers and sagas, exactly once. docs/internals/outbox.md says why
//! that holds.
//!
//! | module | job |
//! |---|---|
//! | [`table`], [`sql`] | what the relay needs from `triumvir_outbox`, and the statements for that |
//! | `part` | reads what a row says |
//! | `relay` | one task for each destination, which commits batches of rows |
//! | `courier` | sends the rows for webhooks, which stay in the table until they are confirmed |
//! | `notes` | what the column `error` of such a row says |
//! | `batches` | the batches that have not been cleared away, in memory and in the journal |
//! | `claims` | keeps two participants from relaying the same rows |
//! | `losses` | holds the relay back after the database has lost transactions |
//! | `resource` | votes on batches, and leaves all other work to the database's adapter |
//! | `monitor`, `service` | findings and metrics, and the calls of operators |

mod batches;
mod claims;
mod courier;
mod destination;
mod losses;
mod monitor;
mod notes;
mod part;
mod relay;
mod resource;
mod service;
mod shared;
#[doc(hidden)]
pub mod sql;
#[doc(hidden)]
pub mod table;

#[doc(hidden)]
pub use batches::survives;
#[doc(hidden)]
pub use destination::Destination;
#[doc(hidden)]
pub use resource::WithOutbox;
#[doc(hidden)]
pub use shared::OutboxConfig;
