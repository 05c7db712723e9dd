//! Runs an adapter as one of several copies, with its journal in a database (docs/internals/copies.md).
//!
//! The copy that has the database's lock is the *holder*. The others are *standbys*. A *term* begins when a copy gets
//! the lock, and ends with the first error on the connection that has it. The copy then drops all its memory, as in a
//! crash. Time decides only who works, never an outcome.

mod announce;
pub mod dev;
mod standby;
mod term;

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use triumvir_participant::tables::{BranchRow, Changes, Prune, Stored, Wanted};
use triumvir_participant::{Builder, Config, DataFolder, Resource, StartError};

use crate::database::Missed;

/// The default of [`Settings::takeover_after`].
pub const TAKEOVER_AFTER: Duration = Duration::from_millis(750);

/// A database that holds the journal of one participant.
///
/// Each method must return within a timeout. An error is a text for people, without secrets. After an error, the
/// connection is dropped.
pub trait JournalServer: Send + 'static {
    /// An open connection. It must close at once when it is dropped.
    type Connection;
    /// What the resource needs to know about a term.
    type Facts: Send + 'static;

    /// Connects to the primary server, and checks it. The session must be known as that of a copy.
    fn open(&self) -> impl Future<Output = Result<Self::Connection, Missed<String>>>;

    /// Tries to take the lock, which is also the lock of an adapter with a data directory. If another copy has it, and
    /// the server has waited for that copy for `idle_max`, ends its session. Called ten times a second.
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
    address: String,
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
        copy.port = Some(port);
        let (state, address, listen) = (copy.state(), copy.address(), copy.listen());
        let (stop, stopped) = oneshot::channel();
        let started = own_runtime().and_then(|runtime| {
            let thread = std::thread::Builder::new().name("triumvir-copy".to_owned());
            thread.spawn(move || runtime.block_on(copy.run(stopped)))
        });
        started.map_err(|source| StartError::Listen { listen, source })?;
        Ok(Self {
            state,
            address,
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
