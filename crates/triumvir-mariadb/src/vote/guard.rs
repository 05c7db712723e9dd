//! Makes `CREATE TRIGGER` wait for prepared work in MariaDB.
//!
//! MariaDB releases the metadata locks of prepared work when its session ends. `ALTER TABLE` and the like still wait for
//! InnoDB's locks, but `CREATE TRIGGER` does not. An online schema change then misses rows: its triggers come too late for
//! them, and its copy too early. MySQL keeps the locks.
//!
//! So while any branch is live, a transaction of the adapter, the *guard*, has a metadata lock on each table of the
//! database: the server does not show which of them a branch has changed. All votes share the guard. It is regularly replaced,
//! and the new one leaves out the tables for which a statement waits, so that this can go on. But if that statement may be a
//! `CREATE TRIGGER`, the guard stays until its branches have ended, and new ones are refused.
//!
//! An application's session ends before the vote. Its branch is refused if a trigger may have been created in between.

use std::sync::Weak;
use std::time::{Duration, Instant};

use tokio::sync::MutexGuard;
use tokio::time::sleep;
use triumvir_adapter::database::Server as _;
use triumvir_participant::Refusal;

use crate::adapter::MariadbAdapter;
use crate::connect::connection::{Connection, DatabaseError, unexpected};
use crate::connect::name_lock::{NameLock, Session};
use crate::connect::quote;
use crate::vote::statements::refused;

/// How often the guard is replaced. Other statements that need a table for themselves wait up to this time.
const RENEW_EVERY: Duration = Duration::from_millis(200);
/// With very many tables, the pause is so many times as long as the renewal.
const PAUSE_FACTOR: u32 = 20;

/// How many `CREATE TRIGGER` statements the server has begun. The list of triggers would need a right on each table, and
/// lacks those that still wait.
const TRIGGERS: &str = "(SELECT CAST(variable_value AS UNSIGNED) FROM information_schema.global_status \
    WHERE variable_name = 'COM_CREATE_TRIGGER')";

#[derive(Debug, Default)]
pub(crate) struct Guard {
    /// The number of the session to which the connections belong.
    session: u64,
    /// The first has the guard, if `is_held`. The second takes the next one. Both stay open, because the server may be full
    /// when they are needed.
    connections: [Option<Connection>; 2],
    is_held: bool,
    /// The last value of [`TRIGGERS`], and the last one of which all statements had ended.
    counted: Option<u64>,
    ended: Option<u64>,
    /// Whether a `CREATE TRIGGER` may be waiting.
    is_awaited: bool,
    /// No trigger was created after this time, as far as the last renewal has seen.
    changed: Option<Instant>,
}

impl Guard {
    /// Replaces the guard, or releases it unless it `is_needed`.
    async fn renew(&mut self, session: &Session, is_needed: bool) -> Result<(), DatabaseError> {
        self.is_held = self.holds(session);
        if std::mem::replace(&mut self.session, session.number) != session.number {
            self.connections = [None, None];
        }
        if self.is_held && !is_needed {
            self.is_held = false;
            self.run(session, 0, "ROLLBACK").await?;
        }
        // A renewal that has failed may have left a transaction open.
        let count = format!("ROLLBACK; SELECT 0, {TRIGGERS}");
        let (mut is_blocked, mut count) = self.ask(session, &count).await?;
        let is_locking = is_needed || self.ended.is_some_and(|ended| ended != count);
        if is_locking {
            let locks = self.locks(session).await?;
            (is_blocked, count) = self.ask(session, &locks).await?;
        }
        let is_new = self.counted.replace(count).is_some_and(|old| old != count);
        let was_awaited = self.is_awaited;
        self.is_awaited = is_blocked && self.ended.is_some_and(|ended| ended != count);
        if is_new || was_awaited {
            self.changed = Some(Instant::now());
        }
        // A statement that was only just counted may not have asked for its lock yet.
        if !is_new && !self.is_awaited {
            self.ended = Some(count);
        }
        if is_needed && self.is_awaited && self.is_held {
            // This keeps the server from ending the guard's session as idle.
            self.run(session, 0, "DO 0").await?;
        } else {
            self.connections.swap(0, 1);
            self.is_held = is_needed;
            if is_locking && !is_needed {
                self.run(session, 0, "ROLLBACK").await?;
            }
        }
        if is_locking {
            self.run(session, 1, "ROLLBACK").await?;
        }
        Ok(())
    }

    /// The statements that lock all tables that are free, and that the adapter's user may read. They return whether one was
    /// not free, and [`TRIGGERS`] after that.
    async fn locks(&mut self, session: &Session) -> Result<String, DatabaseError> {
        let mut connection = self.take(session, 1).await?;
        let query = "SHOW FULL TABLES WHERE table_type <> 'VIEW'";
        let tables = connection.rows::<(String, String)>(query).await?;
        self.connections[1] = Some(connection);
        let lock = |(table, _): &(String, String)| {
            format!("DO (SELECT 1 FROM {} LIMIT 0);", quote::name(table))
        };
        Ok(format!(
            "SET sql_mode = '', lock_wait_timeout = 0; START TRANSACTION READ ONLY; BEGIN NOT ATOMIC \
             DECLARE is_blocked BOOL DEFAULT 0; DECLARE CONTINUE HANDLER FOR 1205 SET is_blocked = 1; \
             DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; {} SELECT is_blocked, {TRIGGERS}; END",
            tables.iter().map(lock).collect::<String>()
        ))
    }

    /// The row of a query on the second connection.
    async fn ask(&mut self, session: &Session, query: &str) -> Result<(bool, u64), DatabaseError> {
        self.run(session, 1, query).await?.ok_or_else(unexpected)
    }

    /// Runs statements on one of the connections, and returns their last row.
    async fn run(
        &mut self,
        session: &Session,
        at: usize,
        statements: &str,
    ) -> Result<Option<(bool, u64)>, DatabaseError> {
        let mut connection = self.take(session, at).await?;
        let row = connection.rows(statements).await?.pop();
        self.connections[at] = Some(connection);
        Ok(row)
    }

    /// The caller puts the connection back after an answer. So it is closed after an error.
    async fn take(&mut self, session: &Session, at: usize) -> Result<Connection, DatabaseError> {
        match self.connections[at].take() {
            Some(connection) => Ok(connection),
            None => NameLock::connect(&session.facts).await,
        }
    }

    fn holds(&self, session: &Session) -> bool {
        self.is_held && self.session == session.number && self.connections[0].is_some()
    }
}

impl MariadbAdapter {
    /// Puts prepared work under the guard. It has had no locks of its own `since` this time. The caller makes the branch
    /// live before it drops the result.
    pub(crate) async fn guard(
        &self,
        session: &Session,
        since: Option<Instant>,
    ) -> Result<MutexGuard<'_, Guard>, Refusal> {
        let mut guard = self.guard.lock().await;
        if session.facts.needs_guard() && !guard.holds(session) {
            let renewed = guard.renew(session, true).await;
            renewed.map_err(|error| refused(&error, None))?;
        }
        if guard.is_awaited || (since.is_some() && guard.changed >= since) {
            let detail = "a trigger was being created on the server while this work was prepared, so an online schema \
                change could miss its rows";
            return Err(Refusal::new("schema-change", detail).retryable());
        }
        Ok(guard)
    }
}

/// Renews the guard until the adapter is dropped.
pub(crate) async fn keep(adapter: Weak<MariadbAdapter>) {
    while let Some(adapter) = adapter.upgrade() {
        let mut pause = RENEW_EVERY;
        let (mut guard, began) = (adapter.guard.lock().await, Instant::now());
        match adapter.frame.session() {
            Ok(session) if session.facts.needs_guard() => {
                match guard.renew(&session, adapter.branches.has_live()).await {
                    Ok(()) => pause = (PAUSE_FACTOR * began.elapsed()).clamp(pause, 10 * pause),
                    Err(error) => tracing::debug!(%error, "cannot lock the database's tables"),
                }
            }
            _ => guard.connections = [None, None],
        }
        drop(guard);
        drop(adapter);
        sleep(pause).await;
    }
}
