//! What callers reach over the network: the gRPC services and the HTTP port.

pub(crate) mod grpc;
pub(crate) mod http;
mod service;
