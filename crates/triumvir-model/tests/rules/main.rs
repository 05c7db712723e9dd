//! Checks the rules of the protocol by breaking them.

#![cfg(feature = "mutants")]

mod mutants;
mod restore;

/// The checker allocates millions of small states.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
