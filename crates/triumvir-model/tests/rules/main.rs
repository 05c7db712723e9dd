//! Checks the rules of the protocol by breaking them.

#![cfg(feature = "mutants")]

mod batches;
mod carried;
mod copies;
mod mutants;
mod outside;
mod restore;
mod sagas;
mod testdata;

/// The checker allocates millions of small states.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
