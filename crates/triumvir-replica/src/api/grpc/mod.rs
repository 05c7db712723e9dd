//! The gRPC services. They check requests, forward them to the leader, and give every error its code. They
//! keep no state about transactions.

mod access;
mod answer;
mod attendance;
mod backup;
mod branches;
mod cluster;
mod commit;
mod commit_many;
mod copies;
mod deadline;
mod deferred;
mod drain;
mod forward;
mod holds;
mod journals;
mod limited;
mod losses;
mod lost;
mod members;
mod outside;
mod participant_removal;
mod participants;
mod registration;
mod relay;
mod saga_schedules;
mod saga_service;
mod saga_signals;
mod saga_workers;
mod sagas;
mod server;
mod transactions;
mod watch;

pub(crate) use forward::Call;
pub(crate) use server::{Replication, serve};
pub(crate) use transactions::TransactionsService;
