//! Commits a transaction in several databases, brokers and services, or in none.
//!
//! ```no_run
#![cfg_attr(feature = "sqlx-postgres", doc = include_str!("../examples/order.rs"))]
//! ```
//!
//! The transaction owns its connections. An error, a panic or a dropped future rolls all of them back, and no connection
//! returns to its pool inside a transaction. Each [driver] is a feature of this crate.

mod branch;
mod cluster;
mod database;
pub mod driver;
mod error;
mod json;
mod markers;
mod one_phase;
#[cfg(any(feature = "sqlx-postgres", feature = "sqlx-mysql"))]
pub mod outbox;
mod pauses;
mod saga;
mod settings;
#[cfg(feature = "testing")]
pub mod testing;
mod transaction;

pub use database::{Database, Isolation};
pub use error::{Error, Refusal};
pub use saga::{Saga, Step};
pub use settings::Builder;
pub use transaction::{Connection, Triumvir, Tx};
/// The plain client, with every call of the cluster.
pub use triumvir_client as client;
pub use triumvir_client::{
    ApiError, Credentials, OutboxRow, Part, Reason, Results, SagaPlan, SagaSignal, SagaState,
    SagaStep, TxnId, publish, publish_bytes, request,
};

/// No code panics while it holds one of this crate's locks.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}
