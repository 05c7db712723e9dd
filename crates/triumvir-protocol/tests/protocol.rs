//! Tests the protocol core as a whole system: the real state machines in a simulated world. The
//! only I/O is reading the transcripts under `testdata/`. No clocks; all randomness is seeded.

mod carried;
mod explore;
mod forgotten;
mod golden;
#[cfg(feature = "mutants")]
mod mutants;
mod sagas;
mod world;
