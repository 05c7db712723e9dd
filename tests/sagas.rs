//! Sagas, with the test in the place of application and worker.

mod api;
mod course;
mod faults;
mod limits;
