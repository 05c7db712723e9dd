//! The connection with which a copy stands by, and then holds the lock.
//!
//! MySQL shows idle time only in seconds, and the process list is costly. So the holder raises a counter at the end of
//! each call. Only if that has stood still does a standby look whether the server waits for the holder, or the holder
//! for the server.

use std::collections::HashSet;
use std::time::Duration;

use mysql_async::Row;
use mysql_async::prelude::FromRow;
use tokio::time::{Instant, sleep};
use triumvir_adapter::copies::{Lock, Signs};
use triumvir_participant::TxnId;

use super::known::KnownRows;
use super::locks::Locks;
use crate::connect::connection::{Connection, DatabaseError, unexpected, values};
use crate::connect::flush::{FLUSH, Flush};
use crate::connect::name::{Claim, DISPLACED};
use crate::connect::name_lock::{Kill, end};

/// The pause until a session that is being ended is asked for again.
const ENDING: Duration = Duration::from_millis(2);

/// Whatever the server's defaults are. A statement-based binary log refuses writes at READ COMMITTED.
const SESSION: &str = "SET NAMES utf8mb4; SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; \
    SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', sql_safe_updates = 0, sql_big_selects = 1";

/// The connection with which a copy stands by, and then holds the lock.
#[derive(Debug)]
pub struct Link {
    pub(super) connection: Connection,
    pub(super) locks: Locks,
    /// See [`Locks::attempt`].
    attempt: String,
    /// Who had the lock at the last attempt.
    holder: Option<Holder>,
    /// What it has shown then.
    pub(super) shown: Signs,
    /// See [`Facts::hindrance`](crate::connect::name_lock::Facts::hindrance).
    pub(super) hindrance: Option<String>,
    /// The counter, once this copy is the holder.
    beats: u8,
    /// These four are the holder's, too.
    pub(super) claim: Claim,
    /// The server's settings at the end of the last call.
    pub(super) flush: Flush,
    /// The branches that are live in the journal.
    pub(super) live: HashSet<TxnId>,
    pub(super) known: KnownRows,
}

#[derive(Clone, Copy, Debug)]
struct Holder {
    id: u64,
    lock: Lock,
    counter: u64,
    /// When it was last known to be alive.
    alive: Instant,
}

impl Link {
    /// Marks the session as that of a copy.
    pub(super) async fn new(
        mut connection: Connection,
        locks: Locks,
    ) -> Result<Self, DatabaseError> {
        let id = connection.rows("SELECT connection_id()").await?.pop();
        // The server itself gives up a holder that hangs in the middle of a large result.
        let statement = format!(
            "{SESSION}, net_write_timeout = {}; DO get_lock('{}', 0)",
            connection.call_timeout.as_secs().max(1),
            locks.copy(id.unwrap_or_default())
        );
        connection.execute(&statement).await?;
        Ok(Self {
            connection,
            attempt: locks.attempt(),
            locks,
            holder: None,
            shown: Signs::default(),
            hindrance: None,
            beats: 0,
            claim: Claim::Whole,
            flush: Flush(1, 1),
            live: HashSet::new(),
            known: KnownRows::default(),
        })
    }

    /// See [`JournalServer::lock`](triumvir_adapter::copies::JournalServer::lock).
    pub(super) async fn lock(&mut self, idle_max: Duration) -> Result<Lock, DatabaseError> {
        let lock = self.try_lock().await?;
        let is_silent = |holder: &Holder| lock == Lock::Copy && holder.alive.elapsed() >= idle_max;
        let Some(silent) = self.holder.filter(is_silent) else {
            return Ok(lock);
        };
        // Sessions of other users are not listed, and could not be ended.
        let query = format!(
            "SELECT 1 FROM information_schema.processlist WHERE id = {} AND command = 'Sleep'",
            silent.id
        );
        let is_idle = !self.connection.rows::<u8>(&query).await?.is_empty();
        // A long statement may have ended just now.
        let lock = self.try_lock().await?;
        let is_same = |holder: &&mut Holder| holder.alive == silent.alive;
        let Some(holder) = self.holder.as_mut().filter(is_same) else {
            return Ok(lock);
        };
        match is_idle && end(&mut self.connection, holder.id).await? != Kill::Denied {
            true => holder.lock = Lock::Ending,
            false => holder.alive = Instant::now(),
        }
        Ok(holder.lock)
    }

    /// Tries the lock, and notes who has it.
    async fn try_lock(&mut self) -> Result<Lock, DatabaseError> {
        let found = self.connection.repeated(&self.attempt).await?;
        let known = self.holder.take();
        let (id, counter, accepted, ailing) = one::<(Option<u64>, u64, bool, bool)>(found)?;
        self.shown = Signs { accepted, ailing };
        let Some(id) = id else {
            return self.take().await;
        };
        let (lock, alive) = match known.filter(|known| known.id == id) {
            Some(known) if known.counter == counter => (known.lock, known.alive),
            Some(known) => (known.lock, Instant::now()),
            None => match self.kind_of(id).await? {
                Some(lock) => (lock, Instant::now()),
                None => return self.take().await,
            },
        };
        self.holder = Some(Holder {
            id,
            lock,
            counter,
            alive,
        });
        Ok(lock)
    }

    async fn take(&mut self) -> Result<Lock, DatabaseError> {
        let Some(claim) = self.locks.name.take(&mut self.connection).await? else {
            return Ok(Lock::Ending);
        };
        self.claim = claim;
        Ok(Lock::Taken)
    }

    /// Whose session `id` is. It had the lock a moment ago. `None` if it works in another database.
    async fn kind_of(&mut self, id: u64) -> Result<Option<Lock>, DatabaseError> {
        let (copy, name) = (self.locks.copy(id), &self.locks.name);
        let query = format!(
            "SELECT is_used_lock('{copy}') <=> {id}, {} <=> {id}, {}",
            name.holder(),
            name.is_elsewhere()
        );
        Ok(
            match one::<(bool, bool, bool)>(self.connection.rows(&query).await?)? {
                (true, ..) => Some(Lock::Copy),
                (false, false, _) => Some(Lock::Ending),
                (false, true, false) => Some(Lock::Directory),
                (false, true, true) => None,
            },
        )
    }

    /// Runs `statements` as the holder, in one round trip, and returns all their rows. Each must end with a semicolon.
    pub(super) async fn call(&mut self, mut statements: String) -> Result<Vec<Row>, DatabaseError> {
        statements += &format!(
            "SELECT {} IS NULL, is_used_lock('{}') <=> connection_id(), concat(@@read_only) IN ('0', 'OFF'), {}, {FLUSH}",
            self.locks.beat(self.beats),
            self.locks.name.main,
            self.locks.name.renewal(self.claim)
        );
        self.beats = self.beats.wrapping_add(1);
        let mut rows = self.connection.many_rows(&statements).await?;
        let (_, holds, is_writable, renewal, log, binlog): (bool, bool, bool, u8, u64, u64) =
            one(rows.pop())?;
        self.flush = Flush(log, binlog);
        let why = match (holds, is_writable, Claim::of(renewal)) {
            (true, true, Some(claim)) => {
                self.claim = claim;
                return Ok(rows);
            }
            (false, ..) => "somebody has reset the connection that had the lock",
            (true, false, _) => "the server has become read-only",
            (true, true, None) => DISPLACED,
        };
        Err(DatabaseError::Unreachable(why.to_owned()))
    }

    /// Ends all connections that work for a former holder, and waits until they are gone.
    pub(super) async fn end_workers(&mut self) -> Result<(), DatabaseError> {
        let workers: String = one(self.call(self.locks.workers() + ";").await?)?;
        let workers = workers.split(',').filter_map(|id| id.parse().ok());
        let mut workers: Vec<u64> = workers.collect();
        let until = Instant::now() + self.connection.call_timeout;
        let why = loop {
            let (mut left, mut is_denied) = (Vec::new(), false);
            for id in workers {
                match end(&mut self.connection, id).await? {
                    Kill::Gone => {}
                    Kill::Ending => left.push(id),
                    Kill::Denied => is_denied = true,
                }
                self.call(String::new()).await?;
            }
            workers = left;
            if is_denied {
                break "sessions of a former holder are left, with another user. All copies must log in as one user";
            } else if workers.is_empty() {
                return Ok(());
            } else if Instant::now() >= until {
                break "the server has not ended all sessions of the former holder yet";
            }
            sleep(ENDING).await;
        };
        Err(DatabaseError::Unreachable(why.to_owned()))
    }
}

/// The values of the first of `rows`.
pub(super) fn one<T: FromRow>(rows: impl IntoIterator<Item = Row>) -> Result<T, DatabaseError> {
    values(rows.into_iter().next().ok_or_else(unexpected)?)
}
