//! PostgreSQL databases as participants, on a real server: orders in one database, stock in
//! another.
//!
//! The replicas host the adapters, or these have a data directory: see `Setup::either_form`.

mod answers;
mod by_hand;
mod commit;
mod connections;
mod crashes;
mod drain;
pub(crate) mod dump;
mod encryption;
pub(crate) mod example;
mod failover;
mod frameworks;
mod migration;
mod moves;
mod orphans;
mod patroni;
mod recipe;
mod restore;
mod server;
mod settings;
mod statements;
