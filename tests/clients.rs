//! Tests the client packages, mostly against real clusters. `clients/java` has most of its tests itself.

mod crashes;
mod defaults;
mod failover;
mod grpc_examples;
mod languages;
mod patterns;
mod plain;
mod python;
mod rust;
