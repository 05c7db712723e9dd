//! A service that is called as a participant: payments.py from the documentation, or one over gRPC. The other
//! participant is a key-value store.

mod calls;
mod crashes;
mod grpc;
pub(crate) mod till;
