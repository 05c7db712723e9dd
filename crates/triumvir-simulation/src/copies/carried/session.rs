//! The statements of an application that carries its votes, in place of the SQL that the replicas hand out.

use std::time::Duration;

use tokio::time::sleep;
use triumvir_protocol::{TxnId, Voters};

use super::Work;
use crate::copies::server::{Connection, Server, Statement, Way};
use crate::network::NodeId;

/// A database, as applications reach it.
#[derive(Clone)]
pub(crate) struct Database {
    pub(in crate::copies) server: Server,
    pub(in crate::copies) clients: NodeId,
}

/// An application's connection. After an error, a statement may have run, or may still run.
pub(crate) struct Session {
    database: Database,
    connection: Connection,
    txn: TxnId,
}

impl Database {
    /// The name of its participant.
    pub(crate) fn name(&self) -> &str {
        &self.server.name
    }

    /// Whether no application has a session, so that none of their statements is still on its way.
    pub(crate) fn is_idle(&self) -> bool {
        !self.server.is_used_by(self.clients)
    }

    /// Begins the work of `txn`.
    pub(crate) fn begin(&self, txn: TxnId) -> Session {
        Session {
            database: self.clone(),
            connection: self.server.connect(self.clients),
            txn,
        }
    }
}

impl Session {
    /// The next statement arrives only after this `time`, even if the connection is closed by then.
    pub(crate) fn delay_statement(&self, time: Duration) {
        self.hold_up(Way::There, time);
    }

    /// The same for its answer.
    pub(crate) fn delay_answer(&self, time: Duration) {
        self.hold_up(Way::Back, time);
    }

    fn hold_up(&self, way: Way, time: Duration) {
        let server = &self.database.server;
        let until = server.lock().now + time;
        server.hold_up(self.connection.session, way, until);
    }

    /// Inserts the marker. Returns false if a tombstone has its key.
    pub(crate) async fn mark(&self) -> Result<bool, String> {
        let txn = self.txn;
        let insert = move |server: Server, session| async move {
            let store = &mut server.lock().carried;
            let is_free = !store.votes.contains_key(&txn);
            store.open.extend(is_free.then_some((txn, session)));
            Ok(is_free)
        };
        self.connection.call(Statement::Other, insert).await
    }

    /// Prepares the work. Returns whether the lock that the statement `see_lock` names is held after that.
    pub(crate) async fn prepare(&self, voters: Voters, see_lock: String) -> Result<bool, String> {
        let txn = self.txn;
        let prepare = move |server: Server, session| async move {
            let state = &mut *server.lock();
            state.carried.open.remove(&txn);
            let work = Work { voters, session };
            state.carried.prepared.insert(txn, work);
            Ok(state.carried.locks.iter().any(|(lock, holder)| {
                state.sessions.contains_key(holder) && see_lock.contains(&lock.to_string())
            }))
        };
        self.connection.call(Statement::Other, prepare).await
    }

    /// Commits the work. The server `takes` some time for that, in which it does not notice that it should end the session.
    pub(crate) async fn commit(&self, takes: Duration) -> Result<(), String> {
        let txn = self.txn;
        let commit = move |server: Server, _| async move {
            sleep(takes).await;
            match server.end_carried(txn, true, "the application") {
                true => Ok(()),
                false => Err("nothing is prepared".to_owned()),
            }
        };
        self.connection.call(Statement::Other, commit).await
    }
}
