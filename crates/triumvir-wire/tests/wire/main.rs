//! Tests of the messages that processes send and store.

mod conversions;
mod runs;
mod sagas;
mod stored;
