//! A MariaDB database as a participant, on a real server. The other participant is a key-value store.
//!
//! The replicas host the adapters, or these have a data directory: see `Setup::either_form`.

pub(crate) mod application;
mod by_hand;
mod commit;
mod conflicts;
mod connections;
mod crashes;
pub(crate) mod depot;
mod encryption;
pub(crate) mod failover;
mod lost_sagas;
mod migrations;
mod point;
mod proxy;
mod server;
mod sessions;
mod settings;
mod values;
mod waiters;
