//! Sessions with the replicas, exchanges with the peers, and the addresses of both.

pub(crate) mod addresses;
pub(crate) mod dial;
pub(crate) mod frames;
pub(crate) mod peers;
pub(crate) mod replicas;
pub(crate) mod router;
pub(crate) mod sessions;
pub(crate) mod store;
