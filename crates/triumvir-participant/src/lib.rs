//! Lets a service take part in Triumvir transactions.
//!
//! A service implements [`Resource`] and passes it to a [`Runtime`]. The runtime does everything
//! else: the journal, the sessions with all replicas, the exchanges with other participants, the
//! timers, and recovery. [`KvResource`] is a ready-made key-value store.
//!
//! ```no_run
//! use triumvir_participant::{Config, DataFolder, KvConfig, KvResource, Runtime};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let config = Config {
//!     name: "orders".to_owned(),
//!     replicas: vec!["127.0.0.1:7401".to_owned()],
//!     data: "orders-data".into(),
//!     ..Config::default()
//! };
//! let directory = DataFolder::open(&config)?;
//! let store = KvResource::new(&directory, KvConfig::default());
//! let reads = store.service();
//! let runtime = Runtime::builder(config, directory, store).serve(reads).build().await?;
//! runtime.run(async { /* until a signal */ }).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Words that this crate uses: a *peer* is another participant. A *session* is a gRPC stream to a
//! replica, an *exchange* is a gRPC stream to or from a peer. A *frame* is a group of messages that
//! are sent together on such a stream. A *hello* is the first message in each direction.
//!
//! This crate decides nothing about transactions. It drives
//! [`Participant`](triumvir_protocol::Participant), which makes all decisions.

mod api;
mod carried;
pub mod certificate;
mod config;
mod driver;
mod error;
#[cfg(feature = "failpoints")]
pub mod failpoint;
mod finding;
mod journal;
mod kv;
mod members;
mod network;
mod resource;
mod runtime;
mod simulation;

#[doc(hidden)]
pub use api::prepared::heuristic_outcome;
#[doc(hidden)]
pub use carried::{Carrier, Taken};
pub use config::{Config, ConfigError, Limits, Network, Timers};
pub use error::{RunError, StartError};
pub use finding::Finding;
pub use journal::open::{DataFolder, JournalReader, JournalledBranch};
pub use journal::tables;
pub use journal::write::{Write, Writes};
pub use kv::{KvConfig, KvFolder, KvFolderError, KvResource};
pub use members::lease::Lease;
pub use resource::{
    BranchId, Prepared, Recovered, RecoveredState, Refusal, Registered, Resource, ResourceError,
    Unfinished,
};
pub use runtime::{Builder, Runtime};
#[doc(hidden)]
pub use simulation::{
    OnDisk, Post, park_in_simulation, run_in_simulation, stored, stored_in_tables,
};
#[doc(hidden)]
pub use tonic::async_trait;
pub use triumvir_protocol::{Decision, ParticipantKind, Payload, TxnId};
pub use triumvir_storage::{Database, StorageError, WriteBatch, WriteError};
