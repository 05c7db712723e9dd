//! The one task that owns the replicated state and, while this replica leads, the coordinator.
//!
//! Other tasks send messages to it. The task works in rounds: it handles all waiting messages, then sends
//! one batch of records to replication and one frame to each participant. No transaction has a lock or a
//! task of its own, and one queue holds the timers of all. Only the coordinator decides transactions.
//!
//! `task` has the loop and routes. `parts` has one struct for each job beside the commit protocol.

mod callers;
mod commits;
mod context;
mod memory;
mod parts;
mod proposals;
mod role;
mod sessions;
mod task;
mod timeline;
mod timers;

pub use task::Observer;
pub(crate) use task::{Channels, Owner};
