//! Replicates the coordinator's log of records through Raft.
//!
//! A [`ReplicatedLog`] appends proposals, which are opaque bytes, on a majority of replicas. It
//! then sends them in log order, as [`MachineEvent`]s, to the task that owns the replicated state.
//!
//! This is the only crate that uses openraft. Its public interface has no openraft types, so that
//! openraft can be updated or replaced here. It does not interpret proposals and makes no decision
//! about transactions.

mod append_stream;
mod applied_members;
mod backup;
mod catch_up;
mod codec;
mod compaction;
mod config;
mod error;
#[cfg(feature = "failpoints")]
mod failpoint;
mod log_store;
mod machine;
mod membership;
mod network;
mod offline;
mod peer_client;
mod peers;
mod proposal;
mod raft_state;
mod replicated_log;
mod service;
mod shelf;
mod snapshot_stream;
mod snapshots;
mod status;
mod takeover;
mod types;

#[cfg(test)]
mod tests;

// Dependencies only to pin their versions together with openraft's; see `Cargo.toml`.
use openraft_macros as _;
use openraft_rt as _;

pub use config::Config;
pub use error::{InitializeError, MembershipError, ReadError, StartError, Stopped, TransferError};
pub use machine::{AppliedEntry, MachineEvent};
pub use offline::{Founder, Position, SavedState};
pub use proposal::{Outcome, Proposal};
pub use replicated_log::{ReplicatedLog, is_pristine};
pub use service::ReplicationService;
pub use status::{Leadership, PeerStatus, Status};
pub use types::{Member, Members};
#[doc(hidden)]
pub use {
    backup::Saved,
    machine::NewSnapshot,
    shelf::{Change, Row, Shelf},
};
