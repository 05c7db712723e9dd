//! Tests of the messages that processes send and store.

mod conversions;
mod sagas;
mod stored;
