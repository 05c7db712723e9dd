//! Runs an adapter as one of several copies, with its journal in a database (docs/internals/copies.md).
//!
//! The copy that has the database's lock is the *holder*. The others are *standbys*. A *term* begins when a copy gets
//! the lock, and ends with the first error on the connection that has it. The copy then drops all its memory, as in a
//! crash. Time decides only who works, never an outcome.

mod admission;
mod announce;
mod checkup;
pub mod dev;
mod holder;
mod journal;
mod orders;
mod panics;
mod revocations;
mod standby;
mod term;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::{BoxFuture, LocalBoxFuture};
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use triumvir_participant::{Builder, Config, DataFolder, Resource, StartError};

#[doc(hidden)]
pub use self::journal::{Found, Obstacle, PreparedWork, Signs};
pub use self::journal::{JournalServer, Lock};
pub use self::panics::contain_panic;
#[doc(hidden)]
pub use self::panics::{contained, lasting_runtime};

/// The default of [`Settings::takeover_after`].
pub const TAKEOVER_AFTER: Duration = Duration::from_millis(750);

/// How a copy runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The participant. [`Config::data`] is not used. With [`Config::replace_lost_folder`], the copy gives up a journal
    /// that the cluster refuses, and begins a new one. It does so only until the cluster has accepted it once.
    pub participant: Config,
    /// How long the server may wait for the holder before a standby ends the holder's session.
    pub takeover_after: Duration,
    /// Whether a table of the resource is kept when the journal is given up.
    pub survives: fn(&str) -> bool,
    /// The id of the [development cluster](dev), if the copy belongs to one.
    pub dev: Option<String>,
}

/// The process in which a copy runs.
pub trait Host: Send + Sync + 'static {
    /// Called at least once on each thread of the copy, before it works. For its labels in logs and metrics.
    fn enter_thread(&self) {}

    /// Called after each term, when none of its tasks runs any more.
    fn term_ended(&self) {}

    /// Called when a worker thread of a term begins.
    fn begin_worker(&self) {}

    /// Checks with a new connection that this copy could use the store for which it works, such as a broker. The error
    /// says why not, without secrets. Called every ten seconds, also on standbys. A holder for which it fails yields to
    /// a standby for which it does not.
    fn check_store(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// A new runtime in place of the threads of a term. The simulation ends its tasks at [`term_ended`](Self::term_ended).
    #[doc(hidden)]
    fn simulated_runtime(&self) -> Option<Handle> {
        None
    }
}

/// What a copy does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum State {
    /// It has not reached the database yet.
    Starting,
    /// It can take over.
    Standby,
    /// It has the lock. `registered` says whether the cluster has accepted it.
    Holder {
        /// Whether it takes part in new transactions.
        registered: bool,
    },
    /// It cannot take over now, for this reason. It keeps trying.
    Trouble(String),
    /// The same, until an operator has fixed this problem.
    Problem(String),
    /// The same, because the cluster refuses the journal.
    Refused(String),
}

/// What a term begins with.
#[derive(Debug)]
pub struct Term<F> {
    /// The settings of the participant.
    pub config: Config,
    /// The journal.
    pub folder: DataFolder,
    /// What [`JournalServer::begin`] has returned.
    pub facts: F,
}

/// A running copy. It stops when this is dropped.
#[derive(Debug)]
pub struct Running {
    state: watch::Receiver<State>,
    notes: watch::Sender<announce::Notes>,
    address: String,
    listen: SocketAddr,
    stop: oneshot::Sender<()>,
}

impl Running {
    /// Starts a copy on threads of its own. In each term, `build` makes the participant. It runs in the term's tokio
    /// runtime, and all tasks there end with the term.
    ///
    /// # Errors
    ///
    /// A setting is invalid, the certificate cannot be used, or the port is taken.
    pub fn start<S: JournalServer, R: Resource>(
        mut settings: Settings,
        server: S,
        host: Arc<dyn Host>,
        build: impl Fn(Term<S::Facts>) -> Result<Builder<R>, String> + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        let port = standby::keep_port(&mut settings.participant)?;
        let mut copy = standby::Copy::new(settings, server, host, term::erase(build))?;
        copy.port = port;
        let (state, address, listen) = (copy.state(), copy.address(), copy.listen());
        let notes = copy.notes.clone();
        let (stop, stopped) = oneshot::channel();
        let started = own_runtime().and_then(|runtime| {
            let thread = std::thread::Builder::new().name("triumvir-copy".to_owned());
            thread.spawn(move || runtime.block_on(copy.run(stopped)))
        });
        started.map_err(|source| StartError::Listen { listen, source })?;
        Ok(Self {
            state,
            notes,
            address,
            listen,
            stop,
        })
    }

    /// What the copy does, now and later.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<State> {
        self.state.clone()
    }

    /// Where peers reach the copy while it is the holder.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Where it listens then.
    #[must_use]
    pub fn listen(&self) -> SocketAddr {
        self.listen
    }

    /// The database in which the participant works now, as far as this copy can see it. See [`Found::server`].
    #[doc(hidden)]
    #[must_use]
    pub fn database_in_use(&self) -> Option<String> {
        let works = matches!(
            *self.state.borrow(),
            State::Standby | State::Holder { registered: true }
        );
        let notes = self.notes.borrow();
        (works && !notes.is_drained).then(|| notes.server.clone())
    }

    /// Shows in the cluster's status why this copy keeps its former settings, until the next call. The text must contain
    /// no secret.
    pub fn warn(&self, warning: Option<String>) {
        self.notes.send_if_modified(|notes| {
            std::mem::replace(&mut notes.not_reloaded, warning.clone()) != warning
        });
    }

    /// Stops the copy, and waits until it has released the lock.
    pub async fn stop(mut self) {
        drop(self.stop);
        while self.state.changed().await.is_ok() {}
    }
}

/// Like [`Running::start`], without threads and sockets. Returns what the copy does, and its task, which never ends.
///
/// # Errors
///
/// A setting is invalid.
#[doc(hidden)]
pub fn run_in_simulation<S: JournalServer, R: Resource>(
    settings: Settings,
    server: S,
    host: Arc<dyn Host>,
    build: impl Fn(Term<S::Facts>) -> Result<Builder<R>, String> + Send + Sync + 'static,
) -> Result<(watch::Receiver<State>, LocalBoxFuture<'static, ()>), StartError> {
    let copy = standby::Copy::new(settings, server, host, term::erase(build))?;
    let state = copy.state();
    let task = async move {
        let (_stop, stopped) = oneshot::channel();
        copy.run(stopped).await;
    };
    Ok((state, Box::pin(task)))
}

/// The next multiple of `period`. All copies of a process wake together, which takes less CPU time than one by one.
fn next_tick(period: Duration) -> Instant {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    let past = FIRST.elapsed().as_nanos() % period.as_nanos();
    Instant::now() + period - Duration::from_nanos(u64::try_from(past).unwrap_or(0))
}

/// The runtime of the connection with the lock. The work of a term cannot delay it.
fn own_runtime() -> io::Result<Runtime> {
    runtime::Builder::new_current_thread().enable_all().build()
}
