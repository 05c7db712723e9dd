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
//!     replicas: vec!["127.0.0.1:7101".to_owned()],
//!     data: "orders-data".into(),
//!     ..Config::default()
//! };
//! let folder = DataFolder::open(&config)?;
//! let store = KvResource::new(&folder, KvConfig::default());
//! let reads = store.service();
//! let runtime = Runtime::builder(config, folder, store).serve(reads).build().await?;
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

pub mod certificate;
mod config;
mod dial;
mod directory;
mod driver;
mod erased;
mod error;
mod error_codes;
#[cfg(feature = "failpoints")]
pub mod failpoint;
mod folder;
mod frames;
mod journal;
mod kv;
mod lease;
mod maintenance;
mod member;
mod outbox;
mod peers;
mod prepared;
mod register;
mod replicas;
mod resource;
mod runtime;
mod seen;
mod server;
mod session;
mod simulation;
mod store;
mod succession;
pub mod tables;
mod write;

pub use config::{Config, ConfigError, Limits, Network, Timers};
pub use error::{RunError, StartError};
pub use folder::{DataFolder, JournalReader, JournalledBranch};
pub use kv::{KvConfig, KvFolder, KvFolderError, KvResource};
pub use lease::Lease;
pub use resource::{
    BranchId, Prepared, Recovered, RecoveredState, Refusal, Registered, Resource, ResourceError,
    Unfinished,
};
pub use runtime::{Builder, Runtime};
#[doc(hidden)]
pub use simulation::{OnDisk, Post, run_in_simulation, stored};
pub use triumvir_protocol::{Decision, ParticipantKind, Payload, TxnId};
pub use triumvir_storage::{Database, StorageError, WriteBatch, WriteError};
pub use write::{Write, Writes};
