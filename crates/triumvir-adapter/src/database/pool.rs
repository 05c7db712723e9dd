//! A pool of connections.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// How long to wait for a connection that is in use, if the server has refused another one.
const RETURN_MAX: Duration = Duration::from_secs(1);

/// A connection to a database. When it is dropped, it is closed.
pub trait Connection: Debug + Send + 'static {
    /// Whether it can be used after it was idle for this time.
    fn is_usable(&self, idle: Duration) -> bool;

    /// Keeps the server from closing it as idle. Returns false if it is lost.
    fn refresh(&mut self) -> impl Future<Output = bool> + Send {
        async { true }
    }
}

impl<C: Connection + Sync> Connection for Arc<C> {
    fn is_usable(&self, idle: Duration) -> bool {
        C::is_usable(self, idle)
    }
}

/// A pool of connections. Each is used only in the session in which it was opened.
#[derive(Debug)]
pub struct Pool<C> {
    free: Mutex<Vec<Free<C>>>,
    permits: Semaphore,
    added: Notify,
    connections: usize,
}

#[derive(Debug)]
struct Free<C> {
    connection: C,
    /// The number of its session.
    session: u64,
    since: Instant,
}

/// A connection for exclusive use. It is closed when it is dropped, unless it is [given back](Self::give_back).
#[derive(Debug)]
pub struct Lent<'a, C> {
    /// The connection.
    pub connection: C,
    session: u64,
    pool: &'a Pool<C>,
    _permit: SemaphorePermit<'a>,
}

impl<C: Connection> Pool<C> {
    /// A pool that lends up to `connections` at the same time.
    #[must_use]
    pub fn new(connections: usize) -> Self {
        Self {
            free: Mutex::default(),
            permits: Semaphore::new(connections),
            added: Notify::new(),
            connections,
        }
    }

    /// Takes a free connection of the session with this number, or opens one with `open`. Waits while all are in use.
    ///
    /// # Errors
    ///
    /// The connection cannot be opened.
    pub async fn take<E>(
        &self,
        session: u64,
        open: impl Future<Output = Result<C, E>>,
    ) -> Result<Lent<'_, C>, E> {
        let permit = self.permits.acquire().await;
        let permit = permit.expect("the semaphore is never closed");
        let free = self.free(session);
        let connection = match free {
            Some(connection) => connection,
            None => match open.await {
                Ok(connection) => connection,
                Err(error) => self.returned(session).await.ok_or(error)?,
            },
        };
        Ok(Lent {
            connection,
            session,
            pool: self,
            _permit: permit,
        })
    }

    /// Makes sure that the pool has a connection, as far as the server allows it.
    pub async fn keep_one<E>(&self, session: u64, open: impl Future<Output = Result<C, E>>) {
        let _ = self.try_keep_one(session, open).await;
    }

    /// Like [`keep_one`](Self::keep_one).
    ///
    /// # Errors
    ///
    /// The pool has no connection, and none can be opened.
    pub async fn try_keep_one<E>(
        &self,
        session: u64,
        open: impl Future<Output = Result<C, E>>,
    ) -> Result<(), E> {
        if self.lent() == 0 {
            let mut lent = self.take(session, open).await?;
            if lent.connection.refresh().await {
                lent.give_back();
            }
        }
        Ok(())
    }

    fn lent(&self) -> usize {
        self.connections - self.permits.available_permits()
    }

    /// Waits for a connection that another task gives back. The caller has a permit.
    async fn returned(&self, session: u64) -> Option<C> {
        let returned = async {
            loop {
                let are_others = self.lent() > 1;
                match self.free(session) {
                    None if are_others => self.added.notified().await,
                    free => return free,
                }
            }
        };
        timeout(RETURN_MAX, returned).await.ok().flatten()
    }

    /// Takes a free connection. Closes those of earlier sessions.
    fn free(&self, session: u64) -> Option<C> {
        let mut free = self.lock();
        free.retain(|one| one.session == session && one.connection.is_usable(one.since.elapsed()));
        free.pop().map(|one| one.connection)
    }

    /// Adds a connection that was opened in the session with this number, unless there are enough.
    pub fn add(&self, session: u64, connection: C) {
        let mut free = self.lock();
        if free.len() < self.connections {
            free.push(Free {
                connection,
                session,
                since: Instant::now(),
            });
            self.added.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Free<C>>> {
        self.free.lock()
    }
}

impl<C: Connection> Lent<'_, C> {
    /// Returns the connection to the pool, so that it can be used again.
    pub fn give_back(self) {
        self.pool.add(self.session, self.connection);
    }
}
