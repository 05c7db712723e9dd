//! Adapters without a data directory: their journal is in a database, and a standby takes over.

mod moves;
mod postgres;
mod tables;
