//! Tests of the whole participant, with real sessions, exchanges and data folders and a fake
//! replica.

mod addresses;
mod fake_replica;
mod foreign;
mod identity;
mod locks;
mod peers;
mod resources;
mod restart;
mod sessions;
mod support;
mod tables;
mod unvoted;
