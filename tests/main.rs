//! The tests with real processes, beyond those in `main_job.rs`. They are one binary, so that their shared code is compiled and linked once.

mod brokers;
mod clients;
mod core;
mod databases;
mod operations;
mod released;
