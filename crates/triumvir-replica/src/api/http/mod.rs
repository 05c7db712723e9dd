//! The HTTP port: transactions for applications in any language, metrics, and liveness and readiness
//! probes.

mod answers;
mod claims;
mod clock;
mod cluster;
mod holds;
mod host;
mod outside;
mod permit;
mod problem;
mod requests;
mod routes;
mod sagas;
mod schedules;
mod server;
mod steps;
mod transactions;
mod turns;
mod watch;

pub(crate) use routes::{metrics_routes, routes};
pub use server::{serve, serve_with_timeout};
