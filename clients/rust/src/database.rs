//! A pool under the name of its participant.

use std::fmt;
use std::sync::{Arc, Mutex};

use crate::branch::{Checked, LocalPool};
use crate::driver::Driver;
use crate::markers::Markers;
use crate::one_phase::Commits;

/// A pool of connections, and the name under which the cluster knows its database. Make it once: clones are cheap, and
/// share what is known about the server.
pub struct Database<D> {
    pub(crate) name: Arc<str>,
    pub(crate) pool: Arc<D>,
    pub(crate) isolation: Option<Isolation>,
    pub(crate) checked: Arc<Mutex<Option<Arc<Checked>>>>,
    pub(crate) markers: Arc<Markers>,
    pub(crate) commits: Arc<Commits>,
}

/// The isolation level of the work in one database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Isolation {
    /// READ COMMITTED.
    ReadCommitted,
    /// REPEATABLE READ.
    RepeatableRead,
    /// SERIALIZABLE.
    Serializable,
}

impl<D: Driver> Database<D> {
    /// Registers `pool` for the participant `name`. The first transaction through the cluster checks that both mean the
    /// same database. A database that has only local steps needs no participant.
    pub fn new(name: &str, pool: D) -> Self {
        let pool = Arc::new(pool);
        let local = Arc::new(LocalPool::new(pool.clone()));
        Self {
            name: name.into(),
            markers: Markers::new(name, "local steps", local.clone()).into(),
            commits: Commits::new(name, local).into(),
            pool,
            isolation: None,
            checked: Arc::default(),
        }
    }

    /// The same database, for work at this level. Otherwise the work has the level of its connection.
    #[must_use]
    pub fn isolation(&self, level: Isolation) -> Self {
        Self {
            isolation: Some(level),
            ..self.clone()
        }
    }
}

impl<D> Clone for Database<D> {
    fn clone(&self) -> Self {
        Self {
            name: self.name.clone(),
            pool: self.pool.clone(),
            isolation: self.isolation,
            checked: self.checked.clone(),
            markers: self.markers.clone(),
            commits: self.commits.clone(),
        }
    }
}

impl<D> fmt::Debug for Database<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Database").field(&self.name).finish()
    }
}

impl Isolation {
    pub(crate) fn sql(self) -> &'static str {
        match self {
            Self::ReadCommitted => "ISOLATION LEVEL READ COMMITTED",
            Self::RepeatableRead => "ISOLATION LEVEL REPEATABLE READ",
            Self::Serializable => "ISOLATION LEVEL SERIALIZABLE",
        }
    }
}
