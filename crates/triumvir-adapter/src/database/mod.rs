//! The frame of all databases: everything that does not depend on the database.
//!
//! | the crate of a database implements | for |
//! |---|---|
//! | [`Server`] | the lock on the participant's name, and connections |
//! | [`Database`] | what is prepared, and how it must end |
//!
//! It also implements [`Resource`](triumvir_participant::Resource), with the help of [`Frame`].

#[doc(hidden)]
pub mod carried;
mod choice;
mod command;
mod error;
mod findings;
mod frame;
#[doc(hidden)]
pub mod markers;
mod operators;
mod orphans;
mod pool;
mod queries;
mod session;
mod sighting;
mod statement;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::time::Duration;

use triumvir_participant::{Registered, TxnId};
use triumvir_protocol::{Decision, Voters};
use triumvir_wire::v1;

pub use choice::first_in_order;
pub use command::{Command, Problem};
pub use error::DatabaseError;
pub use frame::{Frame, Step, Voting, search};
pub use orphans::{Orphan, Round, Verdict};
pub use pool::{Connection, Lent, Pool};
#[doc(hidden)]
pub use queries::{Queries, TextRow};
pub use session::{Health, Missed, Session};
#[doc(hidden)]
pub use sighting::Sighting;
pub use statement::{Dialect, without_values};

/// A database server, before and while the adapter holds the lock on the participant's name.
pub trait Server: Debug + Send + Sync + 'static {
    /// An open connection.
    type Connection: Connection;
    /// What does not change while the lock is held.
    type Facts: Debug + Send + Sync + 'static;
    /// What an operator must fix first.
    type Problem: Error + Clone + Send + Sync + 'static;
    /// The code with which the server refuses a statement.
    type Code: Debug + Send + Sync + 'static;

    /// Connects, and checks whether the server can take part in transactions. `last` is the former session of this
    /// process.
    fn open(
        &self,
        last: Option<&Self::Facts>,
    ) -> impl Future<Output = Result<Self::Connection, Missed<Self::Problem>>> + Send;

    /// Tries to take the lock. If another session has it, returns where that is. The server may still have the `last`
    /// session of this process, and this ends it.
    fn lock(
        &self,
        connection: &mut Self::Connection,
        last: Option<&Self::Facts>,
    ) -> impl Future<Output = Result<Option<String>, Missed<Self::Problem>>> + Send;

    /// Called with the lock. Nothing that a former adapter has sent may take effect after this.
    fn begin(
        &self,
        connection: &mut Self::Connection,
        last: Option<&Self::Facts>,
    ) -> impl Future<Output = Result<Self::Facts, Missed<Self::Problem>>> + Send;

    /// Returns when the connection that holds the lock is lost, with the reason.
    fn ended(&self, connection: Self::Connection) -> impl Future<Output = String> + Send;

    /// The problem that another adapter, at `address`, holds the lock.
    fn other_adapter(&self, address: String) -> Self::Problem;

    /// Opens another connection. Fails if the lock is lost: another adapter may have taken it since.
    fn connect(
        facts: &Self::Facts,
    ) -> impl Future<Output = Result<Self::Connection, DatabaseError<Self::Code>>> + Send;
}

/// What is prepared in a database, and how it must end.
pub trait Database: Debug + Send + Sync + 'static {
    /// The server.
    type Server: Server;
    /// What the adapter knows about a prepared transaction, beyond [`Orphan`].
    type Found: Clone + Debug + Send + Sync + 'static;

    /// What all databases share.
    fn frame(&self) -> &Frame<Self::Server, Self::Found>;

    /// The name under which a piece of a branch is prepared.
    fn name(&self, txn: TxnId, piece: &str) -> String;

    /// What is prepared, by name. Includes the branches of live transactions.
    fn prepared(
        &self,
        session: &Session<Facts<Self>>,
        connection: &mut ConnectionOf<Self>,
    ) -> impl Future<Output = Result<BTreeMap<String, Orphan<Self::Found>>, ErrorOf<Self>>> + Send;

    /// The locks of what was `found`, by name. Not all databases can tell.
    fn locks(
        &self,
        connection: &mut ConnectionOf<Self>,
        found: &BTreeMap<String, Orphan<Self::Found>>,
    ) -> impl Future<Output = Result<BTreeMap<String, Vec<String>>, ErrorOf<Self>>> + Send {
        let _ = (connection, found);
        async { Ok(BTreeMap::new()) }
    }

    /// The sessions that wait behind prepared work, each with the name under which that is prepared. Not all
    /// databases can tell.
    fn waiting(
        &self,
        connection: &mut ConnectionOf<Self>,
    ) -> impl Future<Output = Result<Vec<(String, v1::WaitingSession)>, ErrorOf<Self>>> + Send {
        let _ = connection;
        async { Ok(Vec::new()) }
    }

    /// Called in each round before [`judge`](Self::judge), with all that is prepared.
    fn begin_round(
        &self,
        session: &Session<Facts<Self>>,
        registered: &Registered,
        found: &BTreeMap<String, Orphan<Self::Found>>,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// Decides what to do with a prepared transaction that may have no branch. `patient` says that nobody can be about
    /// to ask for its commit any more.
    fn judge(
        &self,
        round: &Round<'_, Facts<Self>>,
        name: &str,
        orphan: &Orphan<Self::Found>,
        patient: bool,
    ) -> impl Future<Output = Verdict> + Send;

    /// Tries once to commit or roll back an orphan.
    fn finish(
        &self,
        session: &Session<Facts<Self>>,
        name: &str,
        orphan: &Orphan<Self::Found>,
        decision: Decision,
    ) -> impl Future<Output = Result<Step, ErrorOf<Self>>> + Send;

    /// Opens what a vote and the end of a transaction need, unless it is open. Called every few seconds. Sessions that
    /// wait behind prepared work can use up the server's connections, and only the adapter can release them.
    fn keep_connections(&self, session: &Session<Facts<Self>>) -> impl Future<Output = ()> + Send {
        let _ = session;
        async {}
    }

    /// Does what [`keep_connections`](Self::keep_connections) does, and is called in its place. While it fails, the
    /// participant counts as down.
    fn probe(
        &self,
        session: &Session<Facts<Self>>,
    ) -> impl Future<Output = Result<(), ErrorOf<Self>>> + Send {
        async {
            self.keep_connections(session).await;
            Ok(())
        }
    }

    /// How long one statement may take.
    fn call_timeout(&self) -> Duration;

    /// How long a prepared transaction waits for its commit request.
    fn orphan_after(&self) -> Duration;

    /// Whether the application has said that the commit request follows the PREPARE at once. Such work waits only for
    /// two seconds.
    fn commit_follows(&self, orphan: &Orphan<Self::Found>) -> bool {
        let _ = orphan;
        false
    }

    /// The databases of its transaction, if the application carries their votes.
    #[doc(hidden)]
    fn voters(&self, orphan: &Orphan<Self::Found>) -> Option<Voters> {
        let _ = orphan;
        None
    }
}

type ErrorOf<D> = DatabaseError<<<D as Database>::Server as Server>::Code>;
type Facts<D> = <<D as Database>::Server as Server>::Facts;
type ConnectionOf<D> = <<D as Database>::Server as Server>::Connection;
