//! The protocol and the interfaces of the cluster: crashes at each step, partitions, sagas, bad input and permissions.

mod absence;
mod bad_input;
mod clocks;
mod coordinators;
mod costs;
mod faults;
mod holds;
mod http;
mod identity;
mod leader;
mod limited;
mod memory;
mod outcomes;
pub(crate) mod outside;
mod participants;
mod partitions;
mod removal;
pub(crate) mod sagas;
mod security;
pub(crate) mod service;
mod turns;
