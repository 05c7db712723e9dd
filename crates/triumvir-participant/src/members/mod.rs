//! This participant as a member of its cluster: its registration, its predecessor, and the lease of a copy.

pub(crate) mod context;
pub(crate) mod lease;
pub(crate) mod registration;
pub(crate) mod succession;
