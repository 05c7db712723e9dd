//! Sagas, with the test in the place of application and worker.

pub(crate) mod api;
mod client;
mod commands;
mod course;
mod faults;
mod leases;
mod limits;
mod plans;
mod policies;
