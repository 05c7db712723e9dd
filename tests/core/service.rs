//! A service that is called over HTTP as a participant: payments.py from the documentation. The other
//! participant is a key-value store.

mod calls;
mod crashes;
pub(crate) mod till;
