//! Keeps the table `triumvir_commit` ready for commits in one phase. docs/internals/one-phase.md has the rules.

mod key;
mod outcome;
mod role;
mod statements;

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, timeout};

pub(crate) use self::key::{draw_key, is_key, is_key_of};
use self::outcome::Row;
pub(crate) use self::outcome::unsettled;
pub(crate) use self::role::Role;
use self::statements::Statements;
use crate::branch::{Branch, LocalPool, Terms};
use crate::markers::{Markers, Table};
use crate::{Error, lock};

/// After this time, a database that lacks the table is tried again, and the warning is repeated.
const LACKS_FOR: Duration = Duration::from_secs(60);
const KEEP_MILLIS: u64 = 90 * 60_000;
const SWEEP_AFTER: u32 = 256;
/// The work waits for the sweep, and may hold locks in another database.
const SWEEP_MAX: Duration = Duration::from_secs(3);

/// What the one-phase commits in one database share.
pub(crate) struct Commits {
    markers: Arc<Markers>,
    state: Mutex<State>,
    /// Whoever has this lock tries the table for all.
    trying: tokio::sync::Mutex<()>,
    warned: Mutex<Option<Instant>>,
    has_met_binary_log: AtomicBool,
    /// The number of markers since the last sweep.
    written: AtomicU32,
}

enum State {
    Untried,
    Ready(Arc<Table>),
    Lacks { why: String, since: Instant },
}

impl Commits {
    pub(crate) fn new(database: &str, pool: Arc<LocalPool>) -> Self {
        Self {
            markers: Markers::new(database, "one-phase commits", pool).into(),
            state: Mutex::new(State::Untried),
            trying: tokio::sync::Mutex::default(),
            warned: Mutex::default(),
            has_met_binary_log: false.into(),
            written: SWEEP_AFTER.into(),
        }
    }

    pub(crate) fn pool(&self) -> &LocalPool {
        &self.markers.pool
    }

    fn sql(&self) -> &'static Statements {
        Statements::of(self.pool().server)
    }

    /// Begins a branch without asking the cluster. It can still be prepared, after [`LocalPool::identify`].
    pub(crate) async fn open(&self, terms: Terms) -> Result<Branch, Error> {
        if self.must_try() {
            let _alone = self.trying.lock().await;
            if self.must_try() {
                let state = self.try_table().await?;
                *lock(&self.state) = state;
            }
        }
        self.sweep().await;
        self.pool().begin_unchecked(terms).await
    }

    fn must_try(&self) -> bool {
        match &*lock(&self.state) {
            State::Untried => true,
            State::Ready(_) => false,
            State::Lacks { since, .. } => since.elapsed() >= LACKS_FOR,
        }
    }

    /// Fails if the server has not said whether it accepts markers.
    async fn try_table(&self) -> Result<State, Error> {
        self.markers.forget();
        let tried = async {
            let sql = &self.sql().markers;
            let name = self.markers.locate(sql).await.map_err(Error::Work)?;
            let table = Table::new(self.markers.clone(), sql.clone(), name);
            let row = Row::new(draw_key(&self.markers.database), false);
            table.rehearse(&row.values()).await.map(|()| table)
        };
        let error = match tried.await {
            Ok(table) => return Ok(State::Ready(table.into())),
            Err(error) => error,
        };
        let why = match self.pool().cause(&error) {
            Some(cause) if cause.is_transient(Duration::ZERO) && !cause.is_lock_timeout() => {
                return Err(error);
            }
            Some(cause) if cause.is_wrong_start() => {
                return Err(Error::wrong_start(&self.markers.database));
            }
            Some(cause) if cause.is_null() => {
                "the clocks of this machine and of the database differ by more than an hour".into()
            }
            _ => format!("{error:#}"),
        };
        let since = Instant::now();
        Ok(State::Lacks { why, since })
    }

    fn ready(&self) -> Option<Arc<Table>> {
        match &*lock(&self.state) {
            State::Ready(table) => Some(table.clone()),
            _ => None,
        }
    }

    /// The table for a writer's marker. Without one, this warns.
    pub(crate) fn table(&self) -> Option<Arc<Table>> {
        let why = match &*lock(&self.state) {
            State::Untried => return None,
            State::Ready(table) => return Some(table.clone()),
            State::Lacks { why, .. } => why.clone(),
        };
        let is_due = {
            let mut warned = lock(&self.warned);
            let is_due = warned.is_none_or(|last| last.elapsed() >= LACKS_FOR);
            if is_due {
                *warned = Some(Instant::now());
            }
            is_due
        };
        if is_due {
            let (database, create) = (
                &*self.markers.database,
                self.sql().markers.create.join("; "),
            );
            tracing::warn!(
                database,
                why,
                "transactions go through the cluster, because the table for one-phase commits cannot be used. \
                 Create it, and grant SELECT, INSERT and DELETE on it: {create}"
            );
        }
        None
    }

    /// Deletes one batch of expired rows, if that is due.
    async fn sweep(&self) {
        let Some(table) = self.ready() else { return };
        let reset = |written| (written >= SWEEP_AFTER).then_some(0);
        if self.written.try_update(Relaxed, Relaxed, reset).is_err() {
            return;
        }
        let (before_millis, mut level) = (key::now_millis().saturating_sub(KEEP_MILLIS), None);
        let error = match timeout(SWEEP_MAX, table.delete_batch(before_millis, &mut level)).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        let database = &*self.markers.database;
        tracing::warn!(database, error, "expired markers cannot be deleted");
    }
}
