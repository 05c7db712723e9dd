//! A MariaDB database as a participant.
//!
//! An application prepares an XA transaction on its own connection, or this adapter prepares one with the SQL
//! of a commit request. The adapter votes, and finishes it with `XA COMMIT` or `XA ROLLBACK`. In MariaDB it
//! does so from another connection only after the first one is closed: if a pool has reset that one,
//! `XA COMMIT` answers OK and commits nothing.
//!
//! [`Mariadb`] is the [`Resource`](triumvir_participant::Resource) for the participant's runtime. [`Journal`] keeps the
//! journal of this or any other participant in the database, so that a standby can take over.
//!
//! Before changing anything here: the adapter never trusts the answer to `XA COMMIT`. Each transaction
//! inserts a row into the table `triumvir_branch`, its *marker*. The transaction is committed if and
//! only if other connections see its marker.

mod adapter;
mod branches;
mod carried;
mod config;
mod connect;
mod directory;
mod finish;
mod journal;
mod namesake;
mod orphans;
mod queries;
mod resource;
mod vote;
mod xid;

pub use config::MariadbConfig;
pub use connect::commands::Console;
pub use connect::connection::{DatabaseError, is_denied};
pub use connect::name_lock::{Problem, check};
pub use journal::Journal;
#[doc(hidden)]
pub use journal::lacks::lacks;
pub use resource::{Mariadb, StartError};
