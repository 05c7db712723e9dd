//! Shared code of the process tests: a cluster of three replicas and two participants, a
//! transaction over both participants, ways to interrupt it at a chosen step, and checks of the
//! result.
//!
//! The tests do not depend on timing. A step is reached by a failpoint, at which a process kills or
//! stops itself or drops one message, or by pausing processes that the next step needs. Tests wait
//! for conditions, not for time. The deadline of a wait only ends a test that hangs.

mod form;
pub mod http;
mod load;
mod members;
mod order;
mod outcome;
pub mod packages;
mod raw;
mod refusal;
mod repository;
mod restore;
mod setup;
mod shell;
mod shop;
mod system;
mod wait;

use std::time::Duration;

pub use form::{before_commit, is_hosted, refused_database, refused_start};
pub use load::Load;
pub use order::{Pending, ReplicaClient};
pub use outcome::{Decision, vote_no};
pub use raw::Raw;
pub use refusal::refused;
pub use repository::{path, python};
pub use restore::{Left, check_promise, share_of_steps};
pub use setup::Setup;
pub use shell::{CommandError, CommandOutput, binary, remove_variables, run, run_for};
pub use shop::{Shop, Worker, gid};
pub use system::System;
use triumvir_testkit::ProcessName;
pub use wait::{wait, wait_up_to};

/// The key-value participants of every cluster.
pub const PARTICIPANTS: [&str; 2] = ["orders", "stock"];

/// The first replica. It leads at the start of a test that gave it failpoints.
pub const FIRST: ProcessName = ProcessName::Replica(1);

/// The deadline of every call and every wait.
pub const DEADLINE: Duration = Duration::from_secs(90);

/// The first participant of the transaction.
pub fn orders() -> ProcessName {
    ProcessName::participant(PARTICIPANTS[0])
}

/// The second participant of the transaction.
pub fn stock() -> ProcessName {
    ProcessName::participant(PARTICIPANTS[1])
}

/// The three initial replicas.
pub fn replicas() -> Vec<ProcessName> {
    (1..=3).map(ProcessName::Replica).collect()
}
