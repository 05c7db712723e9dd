//! Runs a cluster of real `triumvir` processes and injects faults into them. Each replica and each
//! participant has its own folder, ports and log.
//!
//! The process tests, the demo and the benchmark use [`Cluster`]. It kills, pauses, restarts and
//! wipes processes, and it waits for conditions. Every wait has a deadline; its error contains the
//! awaited condition, the last observed state and the ends of the logs. To run transactions, use
//! `triumvir-client` with the addresses of the cluster.
//!
//! No process outlives its [`Cluster`]. Unix only; processor time is read from /proc.

mod activemq;
mod certificates;
mod cluster;
mod command_line;
mod config;
mod database_server;
mod error;
mod histogram;
mod hosted;
mod http;
mod kafka;
mod limits;
mod links;
mod log;
mod mariadb;
mod metrics;
mod name;
mod nats;
mod ports;
mod postgres;
mod process;
mod process_group;
mod proxy;
mod rabbitmq;
mod redis;
mod relay;
mod slot;
mod status;
mod template;
mod usage;
mod wait;

pub use activemq::{ActiveMq, ActiveMqKind};
pub use cluster::Cluster;
pub use config::{ClusterConfig, Encryption};
pub use database_server::DatabaseServerError;
pub use error::ClusterError;
pub use histogram::Histogram;
pub use http::{HttpError, Response, get};
pub use kafka::Kafka;
pub use limits::Limits;
pub use mariadb::{Mariadb, is_mysql};
pub use metrics::Metrics;
pub use name::ProcessName;
pub use nats::Nats;
pub use ports::PortLease;
pub use postgres::{Postgres, Psql};
pub use process::{Process, remove_settings};
pub use process_group::ProcessGroup;
pub use rabbitmq::RabbitMq;
#[doc(hidden)]
pub use redis::Redis;
#[doc(hidden)]
pub use relay::Entrance;
pub use relay::Relay;
pub use slot::{Faults, ProcessSlot};
pub use usage::Usage;
