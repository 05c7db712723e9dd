//! The connections that run SQL from commit requests.
//!
//! The connection that has prepared a transaction stays open for a moment, because it can finish the
//! transaction at once. In MariaDB, another connection can do so only after the first one is closed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use triumvir_adapter::Statements;
use triumvir_adapter::database::{Pool, Server as _};
use triumvir_participant::{Refusal, TxnId};

use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{NameLock, Session};
use crate::finish::marker;
use crate::vote::statements::{self, refused};
use crate::xid::Xids;

/// How long a connection waits for the decision about its transaction. After that it is closed, and
/// the transaction stays prepared.
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Runners {
    pool: Pool<Connection>,
    connections: usize,
    /// The connections that run statements now, by transaction, each after the number of its session.
    running: Mutex<HashMap<TxnId, (u64, u32)>>,
    /// The open connections whose transaction is prepared.
    prepared: Mutex<HashMap<TxnId, Owner>>,
}

/// A connection whose transaction is prepared.
#[derive(Debug)]
struct Owner {
    session: Arc<Session>,
    connection: Connection,
    since: Instant,
}

/// Why statements were not run.
pub(crate) enum NotRun {
    /// The vote is NO.
    Refused(Refusal),
    /// A crash has left the same transaction prepared. It must be rolled back first.
    LeftOver,
}

impl Runners {
    pub(crate) fn new(connections: usize) -> Self {
        Self {
            pool: Pool::new(connections),
            connections,
            running: Mutex::default(),
            prepared: Mutex::default(),
        }
    }

    /// Runs `statements` and prepares them. Returns the results as JSON.
    pub(crate) async fn run(
        &self,
        session: &Arc<Session>,
        txn: TxnId,
        xids: &Xids,
        statements: &Statements,
    ) -> Result<Vec<u8>, NotRun> {
        let refuse = |error: DatabaseError| NotRun::Refused(refused(&error, None));
        let open = NameLock::connect(&session.facts);
        let lent = self.pool.take(session.number, open).await;
        let mut lent = lent.map_err(refuse)?;
        let (connection, xid) = (&mut lent.connection, xids.sql(txn));
        self.running
            .lock()
            .insert(txn, (session.number, connection.id()));
        match connection.execute(&format!("XA START {xid}")).await {
            Err(error) if error.is(&statements::DUPLICATE_XID) => return Err(NotRun::LeftOver),
            started => started.map_err(refuse)?,
        }
        let marker = marker::insertion(&xids.participant, txn);
        // After an error the state of the connection is uncertain, so it is closed.
        let run = statements::run(connection, &xid, &marker, statements);
        let results = run.await.map_err(NotRun::Refused)?;
        let owner = Owner {
            session: session.clone(),
            connection: lent.connection,
            since: Instant::now(),
        };
        self.prepared.lock().insert(txn, owner);
        Ok(results)
    }

    /// Called when the vote of `txn` is known.
    pub(crate) fn voted(&self, txn: TxnId) {
        self.running.lock().remove(&txn);
        let mut prepared = self.prepared.lock();
        if prepared.len() > self.connections {
            prepared.remove(&txn);
        }
    }

    /// The connection that runs statements of `txn` now. One of an earlier session may have been to another server.
    pub(crate) fn connection_of(&self, txn: TxnId, session: &Session) -> Option<u32> {
        let (number, id) = *self.running.lock().get(&txn)?;
        (number == session.number).then_some(id)
    }

    /// Takes the connection that has prepared `txn`, if it is still open.
    pub(crate) fn take_owner(&self, txn: TxnId, session: &Session) -> Option<Connection> {
        let owner = self.prepared.lock().remove(&txn)?;
        (owner.session.number == session.number).then_some(owner.connection)
    }

    /// Makes a connection usable for other transactions, after its own has ended.
    pub(crate) async fn recycle(&self, session: &Session, mut connection: Connection) {
        if session.facts.reset(&mut connection).await.is_ok() {
            self.pool.add(session.number, connection);
        }
    }

    /// Closes connections that have waited too long for a decision.
    pub(crate) fn close_waiting(&self) {
        self.prepared
            .lock()
            .retain(|_, owner| owner.since.elapsed() < WAIT_MAX);
    }
}
