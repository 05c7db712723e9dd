//! Sagas, with the test in the place of application and worker.

mod api;
mod client;
mod course;
mod faults;
mod limits;
