//! Tests of the messages that processes send and store.

mod conversions;
mod refusals;
mod runs;
mod sagas;
mod stored;
