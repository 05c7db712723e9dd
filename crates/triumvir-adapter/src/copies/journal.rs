//! What copies need from the database that holds their journal.

use std::time::Duration;

use triumvir_participant::TxnId;
use triumvir_participant::tables::{BranchRow, Changes, Header, Prune, Stored, Wanted};

use crate::database::Missed;

/// A database that holds the journal of one participant.
///
/// Each method must return within a timeout. An error is a text for people, without secrets. After an error, the
/// connection is dropped.
pub trait JournalServer: Send + 'static {
    /// An open connection. It must close at once when it is dropped.
    type Connection;
    /// What the resource needs to know about a term.
    type Facts: Send + 'static;

    /// Whether the future of a [`ping`](Self::ping) may be dropped, and the next statement be sent before its answer.
    const HAS_PIPELINE: bool = false;

    /// Connects to the primary server, and checks it. The session must be known as that of a copy.
    fn open(&self) -> impl Future<Output = Result<Self::Connection, Missed<String>>>;

    /// Closes a connection that has answered all its statements, so that the server does not log it as lost.
    fn close(&self, connection: Self::Connection) -> impl Future<Output = ()> {
        async { drop(connection) }
    }

    /// Tries to take the lock, which is also the lock of an adapter with a data directory. If another copy has it, and
    /// the server has waited for that copy for `idle_max`, ends its session. Called four times a second.
    fn lock(
        &self,
        connection: &mut Self::Connection,
        idle_max: Duration,
    ) -> impl Future<Output = Result<Lock, String>>;

    /// Called with the lock. Ends all sessions of former holders, and waits until they are gone. Creates the tables if
    /// they are missing.
    fn begin(
        &self,
        connection: &mut Self::Connection,
    ) -> impl Future<Output = Result<Self::Facts, Missed<String>>>;

    /// Reads what a term begins with.
    fn load(
        &self,
        connection: &mut Self::Connection,
    ) -> impl Future<Output = Result<Stored, String>>;

    /// Commits `changes` in one transaction. Returns when they are durable, also on a synchronous standby. A warning
    /// that this may not be so is an error.
    fn write(
        &self,
        connection: &mut Self::Connection,
        changes: &Changes,
    ) -> impl Future<Output = Result<(), String>>;

    /// Reads branches.
    fn read(
        &self,
        connection: &mut Self::Connection,
        wanted: &Wanted,
    ) -> impl Future<Output = Result<Vec<BranchRow>, String>>;

    /// Deletes old rows. That need not be durable.
    fn prune(
        &self,
        connection: &mut Self::Connection,
        prune: &Prune,
    ) -> impl Future<Output = Result<(), String>>;

    /// Shows the server, and with it the standbys, that the holder is alive.
    fn ping(&self, connection: &mut Self::Connection) -> impl Future<Output = Result<(), String>>;

    /// Finds out which database this is, and whose journal it has. Needs no lock, and changes nothing.
    ///
    /// Without this and the following methods, a copy cannot recognise a dump by its place, does not yield, and carries
    /// out no orders of `triumvir journal`.
    #[doc(hidden)]
    fn look(&self, _: &mut Self::Connection) -> impl Future<Output = Result<Found, String>> {
        async { Ok(Found::default()) }
    }

    /// Whether the participant's work is in this database, too. That of a broker or service is not.
    #[doc(hidden)]
    fn has_work(&self) -> bool {
        false
    }

    /// Called with the lock. Shows `signs` to the standbys in place of those `before`, by further locks of this session.
    #[doc(hidden)]
    fn show(
        &self,
        _: &mut Self::Connection,
        before: Signs,
        signs: Signs,
    ) -> impl Future<Output = Result<(), String>> {
        let _ = (before, signs);
        async { Ok(()) }
    }

    /// What the holder has shown at the last call of [`lock`](Self::lock).
    #[doc(hidden)]
    fn shown(&self, _: &Self::Connection) -> Signs {
        Signs::default()
    }

    /// The lowest committed transactions `above` this one in which the participant `with` has taken part, up to `limit`.
    /// Needs no lock.
    #[doc(hidden)]
    fn committed(
        &self,
        _: &mut Self::Connection,
        with: &str,
        above: TxnId,
        limit: u32,
    ) -> impl Future<Output = Result<Vec<TxnId>, String>> {
        let _ = (with, above, limit);
        async { Err("this kind of database cannot list its journal".to_owned()) }
    }

    /// The work of this participant that is prepared in the database. Needs no lock.
    #[doc(hidden)]
    fn prepared(
        &self,
        _: &mut Self::Connection,
    ) -> impl Future<Output = Result<Vec<PreparedWork>, String>> {
        async { Ok(Vec::new()) }
    }

    /// The participant and the key of each row in this part of all journals in the tables. Needs no lock.
    #[doc(hidden)]
    fn keys_of(
        &self,
        _: &mut Self::Connection,
        part: &'static str,
    ) -> impl Future<Output = Result<Vec<(String, String)>, String>> {
        let _ = part;
        async { Ok(Vec::new()) }
    }

    /// Rolls back the work of a transaction whose abort is recorded. Needs no lock. Called after [`Obstacle::Locked`], and
    /// while the cluster refuses the journal. If the work is still prepared afterwards, the call is repeated.
    #[doc(hidden)]
    fn roll_back(
        &self,
        _: &mut Self::Connection,
        _: TxnId,
    ) -> impl Future<Output = Result<(), String>> {
        async { Ok(()) }
    }
}

/// What [`JournalServer::look`] finds.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// Identifies the database as far as a failover keeps it, and a dump does not. Empty if nothing does.
    pub place: String,
    /// Identifies the running server and the database, for people. All copies that are connected to it get this text.
    pub server: String,
    /// What is wrong with the database although the journal can be used, with the remedy.
    pub warning: Option<String>,
    /// Why applications cannot prepare work there.
    pub hindrance: Option<&'static str>,
    /// Whether the participant's settings, or those of the server, allow no prepared work at all.
    pub cannot_prepare: bool,
    /// Why the journal cannot be used now. `header` is empty then.
    pub obstacle: Option<Obstacle>,
    /// The header of the journal.
    pub header: Header,
}

impl Found {
    /// Whether the journal was accepted in another database.
    #[must_use]
    pub fn has_moved(&self) -> bool {
        let stored = self.header.place.as_ref();
        !self.place.is_empty() && stored.is_some_and(|place| *place != self.place)
    }
}

/// Why a journal cannot be used now, for people.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum Obstacle {
    /// Another session has locked it. That session may wait for prepared work.
    Locked(String),
    /// A write of the holder does not return.
    Stalled(String),
}

/// What a holder shows to the standbys. A dump or clone has no locks, so it has none of these.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Signs {
    /// The cluster has accepted it. So this is the right database.
    pub accepted: bool,
    /// Its last checkup has failed. A standby that passes one should take over.
    pub ailing: bool,
}

/// Work that is prepared in the database.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct PreparedWork {
    /// Its transaction.
    pub txn: TxnId,
    /// Whether it has waited too long for its commit request.
    pub is_overdue: bool,
}

/// The result of an attempt to take the lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lock {
    /// This connection has it now.
    Taken,
    /// Another copy has it.
    Copy,
    /// Another copy had it, and its session is being ended.
    Ending,
    /// An adapter with a data directory has it. Nobody ends its session.
    Directory,
}
