//! What callers reach over the network: the gRPC services and the HTTP port.

mod begin;
pub(crate) mod grpc;
pub(crate) mod http;
