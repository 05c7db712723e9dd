//! Durable storage of one process: a redb database in the data folder, its write-ahead log, and the
//! thread that commits all writes.
//!
//! To *force* a write means to write it and to wait for fsync.
//!
//! A running process writes to its database only through its [`Writer`]. Before it starts the
//! writer, it may write the format version and the [`Identity`] of the folder. Writes that arrive
//! while an fsync runs form the next batch, and the order on disk is the order of submission.
//!
//! Values are opaque bytes here. `proto/triumvir/v1/storage.proto` lists all tables and says what they
//! contain. The tables of Raft's log and snapshots are in this crate. A participant's journal and the
//! tables of a resource are in the crates that use them.
//!
//! This crate uses the clock only to measure fsyncs and to delay some writes, and randomness only for
//! the checksum salt of a new log.

mod batch;
mod blocking;
mod changes;
mod database;
mod error;
#[cfg(feature = "failpoints")]
mod failpoint;
mod fault;
mod folder;
mod identity;
mod limits;
#[cfg(feature = "power-loss")]
pub mod power_loss;
mod raft_log;
mod raft_shelf;
mod raft_snapshot;
mod remote;
mod rows;
mod starts;
mod steps;
mod write_ahead;
mod writer;

pub use batch::WriteBatch;
pub use blocking::spawn_blocking;
pub use database::{Database, Options, WeakDatabase, existing};
pub use error::{OpenError, StorageError, WriteError};
pub use fault::Fault;
pub use identity::{Identity, IdentityError, Process};
pub use limits::Limits;
pub use raft_log::{LoadedLog, RaftLog};
#[doc(hidden)]
pub use raft_shelf::ShelfTable;
pub use raft_snapshot::{RaftSnapshots, SNAPSHOT_CHUNK_BYTES};
pub use redb::ReadTransaction;
pub use remote::{Remote, Row};
pub use starts::{Started, count_start, next_start, old_copy, put_old_copy, put_start};
pub use steps::Steps;
pub use writer::{Urgency, Writer};
