//! A PostgreSQL database as a participant.
//!
//! The application runs its own transaction. It ends this transaction with `PREPARE TRANSACTION`
//! instead of `COMMIT`, under a name that contains the Triumvir transaction id, and asks the
//! cluster to commit. This adapter checks that the transaction is prepared, votes, and finishes it
//! with `COMMIT PREPARED` or `ROLLBACK PREPARED`. It never sees the application's SQL. (If the
//! operator allows it, an application can instead send its SQL in the commit request. The adapter
//! then runs it and prepares the transaction.) A branch can consist of several prepared
//! transactions, which the code calls *pieces*.
//!
//! [`Postgres`] is the [`Resource`](triumvir_participant::Resource) for the participant's runtime.
//!
//! Before changing anything here: the adapter identifies a prepared transaction by its *transaction
//! id in the database*, not by its name. The name is free again after `COMMIT PREPARED`, and an
//! application that repeats its transaction may have prepared a second copy under it.

mod adapter;
mod branches;
mod config;
mod connect;
mod directory;
mod finish;
mod journal;
mod name;
mod orphans;
mod queries;
mod resource;
mod vote;

pub use config::PostgresConfig;
pub use connect::commands::Console;
pub use connect::connection::{DatabaseError, is_denied};
pub use connect::environment::complete;
pub use connect::name_lock::{Problem, check};
pub use journal::Journal;
#[doc(hidden)]
pub use journal::lacks::lacks;
pub use resource::{Postgres, StartError};
