//! The gRPC services on the participant's port.

pub(crate) mod error_codes;
pub(crate) mod maintenance;
pub(crate) mod prepared;
pub(crate) mod server;
