//! Sagas, with the test in the place of application and worker.

mod ahead;
pub(crate) mod api;
mod cancels;
mod client;
mod commands;
mod course;
mod deploys;
mod disk;
mod faults;
mod fields;
mod flows;
mod leases;
mod limits;
mod neighbours;
mod overlap;
mod pivots;
mod plans;
mod policies;
mod schedules;
mod successors;
mod test_server;
