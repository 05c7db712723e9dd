//! Adapters without a data directory: their journal is in a database, and a standby takes over.

mod cluster;
mod mariadb;
mod messages;
mod moves;
mod postgres;
mod revocations;
mod service;
mod shop;
pub(crate) mod steps;
mod tables;
