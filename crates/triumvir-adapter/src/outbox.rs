//! What adapters must know about the relay of an application's outbox.

/// The part of a journal in which the relay claims its destinations.
pub const CLAIMS: &str = "outbox_claims";
/// The value of a claim that was in the journal of another cluster. The rows in the outbox are then that cluster's, too.
pub const COPIED: &str = "copied";
