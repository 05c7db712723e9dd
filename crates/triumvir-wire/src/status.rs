//! Errors as callers see them, and their conversion to and from gRPC statuses.
//!
//! Every error says what happened, whether anything was applied, and what to do next. Outcomes are
//! not errors: for a committed or aborted transaction the call succeeds.

mod api_error;
mod code;
mod failure;
mod oversize;
mod reason;

pub use code::{Applied, Code};
pub use failure::{Failure, Untrusted};
pub use oversize::add_oversize_code;
#[doc(hidden)]
pub use {api_error::ApiError, reason::Reason};

/// The metadata key that carries a [`Code`].
pub const CODE_METADATA: &str = "triumvir-code";
/// The metadata key that carries an [`Applied`].
pub const APPLIED_METADATA: &str = "triumvir-applied";
/// The metadata key that carries the leader's address, if it is known.
pub const LEADER_METADATA: &str = "triumvir-leader";
/// The metadata key that carries a [`Reason`].
#[doc(hidden)]
pub const REASON_METADATA: &str = "triumvir-reason";
