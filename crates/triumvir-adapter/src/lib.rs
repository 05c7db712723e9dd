//! What all adapters share. An adapter is a participant whose data is in a database or a broker
//! beside it.
//!
//! An adapter is a [`Resource`](triumvir_participant::Resource) that prepares, commits and rolls back
//! work in its store. This crate adds what every such resource needs:
//!
//! | type | task |
//! |---|---|
//! | [`Statements`], [`Results`] | the SQL of a commit request, and the results that the client gets |
//! | [`Cluster`] | asks the cluster how a transaction ended, and reports a branch that ended otherwise |
//! | [`Unresolved`] | the branches for which the store does not show how they ended |
//! | [`Rounds`] | when the adapter looks for prepared transactions without a branch |
//! | [`Operators`] | the service behind `triumvir participant orphans` and `settle` |
//! | [`copies`] | runs an adapter without a data directory, as one of several copies |
//! | [`unfinished`] | what `triumvir participant drain` waits for |

mod cluster;
pub mod copies;
pub mod database;
#[doc(hidden)]
pub mod needs;
#[doc(hidden)]
pub mod outbox;
#[doc(hidden)]
pub mod outside;
#[doc(hidden)]
pub mod password;
mod rounds;
mod service;
mod sql;
mod unresolved;
#[doc(hidden)]
pub mod unwind;

pub use cluster::{Cluster, Ending, Recorded, create_metrics};
pub use rounds::Rounds;
pub use service::{Adapter, Operators, Orphan, Waits, unfinished};
pub use sql::{Results, column_names, malformed};
pub use triumvir_wire::document::sql::{Param, Statement, Statements};
pub use unresolved::{End, Entry, Settled, Unresolved};
