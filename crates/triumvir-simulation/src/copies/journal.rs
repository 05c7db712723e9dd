//! What a copy asks of the simulated server, in place of the SQL for PostgreSQL or MariaDB.

use std::time::Duration;

use anyhow::anyhow;
use triumvir_adapter::copies::{Found, JournalServer, Lock, Signs};
use triumvir_adapter::database::Missed;
use triumvir_participant::tables::{BranchRow, Changes, Header, Prune, Stored, Wanted};

use super::server::{Connection, Server, Statement};
use super::{KEEP_SESSIONS, WRITE_WITHOUT_LOCK};
use crate::network::NodeId;

/// The server, as the copy `node` reaches it.
pub(super) struct Journal {
    pub(super) server: Server,
    pub(super) node: NodeId,
}

impl JournalServer for Journal {
    type Connection = Connection;
    /// The session with the lock.
    type Facts = u64;

    async fn open(&self) -> Result<Connection, Missed<String>> {
        let mut connection = self.server.connect(self.node);
        self.ping(&mut connection).await.map_err(Missed::Database)?;
        Ok(connection)
    }

    async fn lock(&self, connection: &mut Connection, idle_max: Duration) -> Result<Lock, String> {
        let node = self.node;
        let lock = move |server: Server, session| async move {
            if server.holder().is_none() {
                server.lock().lock = session;
                server
                    .judge
                    .taken_over(&server.name, node, server.durable());
                return Ok((Lock::Taken, Signs::default()));
            }
            let mut state = server.lock();
            let holder = state.lock;
            let signs = state.sessions[&holder].signs;
            if !state.is_silent(holder, idle_max) {
                return Ok((Lock::Copy, signs));
            }
            state
                .sessions
                .entry(holder)
                .and_modify(|own| own.is_ended = true);
            Ok((Lock::Ending, signs))
        };
        let (lock, signs) = connection.call(Statement::Other, lock).await?;
        connection.shown = signs;
        Ok(lock)
    }

    async fn look(&self, connection: &mut Connection) -> Result<Found, String> {
        let look = |server: Server, _| async move {
            let state = server.lock();
            Ok(Found {
                place: state.place.to_owned(),
                server: state.place.to_owned(),
                header: Header::of(&state.tables.load()),
                ..Found::default()
            })
        };
        connection.call(Statement::Other, look).await
    }

    async fn show(
        &self,
        connection: &mut Connection,
        _: Signs,
        signs: Signs,
    ) -> Result<(), String> {
        let show = move |server: Server, session| async move {
            server
                .lock()
                .sessions
                .entry(session)
                .and_modify(|own| own.signs = signs);
            Ok(())
        };
        connection.call(Statement::Other, show).await
    }

    fn shown(&self, connection: &Connection) -> Signs {
        connection.shown
    }

    async fn begin(&self, connection: &mut Connection) -> Result<u64, Missed<String>> {
        let begin = |server: Server, session| async move {
            if server.broken != Some(KEEP_SESSIONS) {
                server.end_sessions(|_, _| true).await;
            }
            Ok(session)
        };
        let begun = connection.call(Statement::Other, begin).await;
        begun.map_err(Missed::Database)
    }

    async fn load(&self, connection: &mut Connection) -> Result<Stored, String> {
        let node = self.node;
        let load = move |server: Server, _| async move {
            // The standby may have got the last write of the former holder only now.
            server
                .judge
                .taken_over(&server.name, node, server.durable());
            let state = server.lock();
            if state.tables != state.standby {
                server
                    .judge
                    .report(anyhow!("a new holder reads rows that the standby lacks"));
            }
            Ok(state.tables.load())
        };
        connection.call(Statement::Other, load).await
    }

    async fn write(&self, connection: &mut Connection, changes: &Changes) -> Result<(), String> {
        let changes = changes.clone();
        let write = move |server: Server, session| async move {
            {
                let mut state = server.lock();
                let committed = changes.put_branches.iter().filter(|row| row.committed);
                let number = committed.filter_map(|row| row.ended).max();
                if number.is_some_and(|number| number > state.tables.load().number()) {
                    state.backup = Some(state.tables.clone());
                }
                state.tables.write(changes);
            }
            server.replicate(session).await
        };
        let other = (self.server.broken == Some(WRITE_WITHOUT_LOCK))
            .then(|| self.server.connect(self.node));
        other
            .as_ref()
            .unwrap_or(connection)
            .call(Statement::Write, write)
            .await
    }

    async fn read(
        &self,
        connection: &mut Connection,
        wanted: &Wanted,
    ) -> Result<Vec<BranchRow>, String> {
        let wanted = wanted.clone();
        let read = move |server: Server, _| async move { Ok(server.lock().tables.read(&wanted)) };
        connection.call(Statement::Other, read).await
    }

    /// No simulation is long enough for a row to expire.
    async fn prune(&self, connection: &mut Connection, _: &Prune) -> Result<(), String> {
        self.ping(connection).await
    }

    async fn ping(&self, connection: &mut Connection) -> Result<(), String> {
        connection
            .call(Statement::Other, |_, _| async { Ok(()) })
            .await
    }
}
