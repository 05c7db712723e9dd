//! Starts a replica, supervises it, and stops it.
//!
//! The order of starting matters: first check the data folder's identity, then start the owner task, then
//! the servers, because other replicas call `Identify` before Raft runs anywhere, and last replication. To
//! stop, end the servers first, then replication, then the owner task.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;
use triumvir_replication::{MachineEvent, ReplicatedLog, is_pristine};
use triumvir_storage::{
    Database, Limits, OpenError, Options, Started, WriteError, Writer, count_start, old_copy,
};
use triumvir_transport::{Credentials, Listener};
use triumvir_wire::MemoryBudget;

use crate::api::grpc::{self, Replication};
use crate::api::http;
use crate::members::bootstrap::Admission;
use crate::members::{
    address_changes, bootstrap, clock_sync, feature_level, handover, removal, stale_copies,
};
use crate::observe::{findings, health, metrics};
use crate::owner::{self, Observer, Owner};
use crate::state::handle::Shared;
use crate::state::input::Input;
use crate::state::peer_addresses::Named;
use crate::state::peer_channels::PeerChannels;
use crate::state::start_counters::Starts;
use crate::state::turns::Turns;
use crate::state::view::View;
use crate::time::clock::ClusterClock;
use crate::{Config, Listeners, Logins, ReplicaError, Shutdown};

/// How many messages may wait for the owner. Senders wait while the queue is full.
const INBOX_MAX: usize = 8192;
/// How many events of replication may wait for the owner.
const MACHINE_MAX: usize = 64;
/// How many outcomes a watcher may lag behind before it misses some.
const WATCH_MAX: usize = 4096;
/// How long to wait for calls and connections to end once the replica has drained.
const LINGER: Duration = Duration::from_secs(2);
/// How often to check whether replication still runs.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Runs one replica until `shutdown` is signalled. `services` are more services on its gRPC port.
///
/// # Errors
///
/// [`ReplicaError`] if the replica could not start or had to stop.
pub async fn run(config: Config, services: Routes, shutdown: Shutdown) -> Result<(), ReplicaError> {
    run_with_logins(config, services, Logins::default(), shutdown).await
}

/// Like [`run`], and also accepts callers without a certificate.
///
/// # Errors
///
/// As for [`run`].
pub async fn run_with_logins(
    config: Config,
    services: Routes,
    logins: Logins,
    shutdown: Shutdown,
) -> Result<(), ReplicaError> {
    config.check()?;
    let listeners = Listeners::bind(&config).await?;
    run_on_disk(config, listeners, (services, logins), shutdown).await
}

/// Like [`run`], on sockets that are bound already. The listen addresses in `config` are ignored.
///
/// # Errors
///
/// As for [`run`].
pub fn run_on(
    config: Config,
    listeners: Listeners,
    services: Routes,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), ReplicaError>> {
    run_on_disk(config, listeners, (services, Logins::default()), shutdown)
}

fn run_on_disk(
    config: Config,
    listeners: Listeners,
    services: (Routes, Logins),
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), ReplicaError>> {
    Box::pin(async move {
        // Log and state are in memory, so a larger cache or write-ahead log would only hold them twice.
        let options = Options {
            cache_bytes: 8 << 20,
            log_bytes: 8 << 20,
        };
        let open = move |config: &Config| Database::open(&config.data, &options);
        run_with(
            config,
            open,
            listeners,
            services,
            shutdown,
            ClusterClock::new(),
            None,
        )
        .await
    })
}

/// Like [`run_on`], with the database that `open` returns.
pub(crate) async fn run_with(
    config: Config,
    open: impl FnOnce(&Config) -> Result<Database, OpenError> + Send + 'static,
    listeners: Listeners,
    services: (Routes, Logins),
    shutdown: Shutdown,
    clock: ClusterClock,
    observer: Option<Observer>,
) -> Result<(), ReplicaError> {
    config.check()?;
    let credentials = config.credentials()?;
    let handle = metrics::install();
    metrics::open_max(config.open_max);
    metrics::create_counters();
    let (database, disk, had_state, starts) = claim(&config, open).await?;
    credentials.keep_revocations_in(&config.data);
    let writer = Writer::start(&database, Limits::default());
    let starts = Starts::new(config.replica, starts, writer.clone());
    let (failed, mut write_failed) = oneshot::channel();
    writer.on_failure(move |error| drop(failed.send(error)));
    let (mut replica, machine) = Replica::new(
        config,
        credentials,
        (disk, had_state, starts),
        shutdown.clone(),
        clock,
        observer,
    );
    let replication = replica.serve(listeners, services, handle);
    let shared = replica.shared.clone();
    // Until Raft runs there is nothing to drain, so a shutdown signal ends the start at once.
    let start = start(shared, &replication, machine, &database, &writer);
    let started = tokio::select! {
        biased;
        Ok(error) = &mut write_failed => Err(error.into()),
        started = start => started.map(|()| true),
        ended = ended(&mut replica.servers) => ended.map(|()| true),
        () = shutdown.draining() => Ok(false),
    };
    let result = match started {
        Ok(true) => replica.supervise(write_failed).await,
        Ok(false) => Ok(()),
        Err(error) => Err(error),
    };
    let result = match result {
        Ok(()) => Ok(()),
        Err(error) => Err(replica.cause(error, &writer).await),
    };
    replica.end().await;
    drop(database);
    // This blocks until the writer has finished its last commit.
    let _ = triumvir_storage::spawn_blocking(move || writer.shutdown()).await;
    result
}

/// Opens the data folder, and checks that it belongs to this replica.
async fn claim(
    config: &Config,
    open: impl FnOnce(&Config) -> Result<Database, OpenError> + Send + 'static,
) -> Result<(Database, triumvir_protocol::DiskId, bool, Started), ReplicaError> {
    let config = config.clone();
    let opened = triumvir_storage::spawn_blocking(move || {
        let database = open(&config)?;
        if let Some(why) = old_copy(&database)? {
            return Err(ReplicaError::OldCopy(why));
        }
        let disk = bootstrap::claim(&database, &config)?;
        let had_state = !is_pristine(&database)?;
        let starts = count_start(&database, config.replica)?;
        Ok((database, disk, had_state, starts))
    });
    opened.await.map_err(|error| ReplicaError::Task {
        name: "storage",
        reason: error.to_string(),
    })?
}

/// The tasks of a running replica.
struct Replica {
    shared: Arc<Shared>,
    owner: JoinHandle<Result<(), ReplicaError>>,
    servers: JoinSet<Result<(), ReplicaError>>,
    /// Cancelled to stop the servers.
    ending: CancellationToken,
    shutdown: Shutdown,
}

impl Replica {
    fn new(
        config: Config,
        credentials: Credentials,
        (disk, had_state, starts): (triumvir_protocol::DiskId, bool, Starts),
        shutdown: Shutdown,
        clock: ClusterClock,
        observer: Option<Observer>,
    ) -> (Self, mpsc::Sender<MachineEvent>) {
        let config = Arc::new(config);
        let (inbox, inbox_receiver) = mpsc::channel(INBOX_MAX);
        let (machine, machine_receiver) = mpsc::channel(MACHINE_MAX);
        let (view, view_receiver) = watch::channel(View::default());
        let (outcomes, _) = broadcast::channel(WATCH_MAX);
        let (last_commit, last_commit_receiver) = watch::channel(0);
        let channels = owner::Channels {
            machine: machine_receiver,
            inbox: inbox_receiver,
            view,
            outcomes: outcomes.clone(),
            last_commit,
            revocations: credentials.gate().revocations().clone(),
            observer,
        };
        let memory = MemoryBudget::new(config.memory_budget_bytes);
        let clock = Arc::new(clock);
        let owner = Owner::new(
            config.clone(),
            clock.clone(),
            memory.clone(),
            channels,
            shutdown.clone(),
        );
        let channels = || PeerChannels::new(credentials.clone(), config.raft.connect_timeout);
        let shared = Arc::new(Shared {
            peer_channels: channels(),
            relay_channels: channels(),
            credentials,
            memory,
            calls: TaskTracker::new(),
            config,
            clock,
            health: watch::Sender::default(),
            foreign: watch::Sender::default(),
            disk,
            starts,
            named: Named::default(),
            survey: Mutex::default(),
            turns: Turns::default(),
            had_state,
            inbox,
            view: view_receiver,
            outcomes,
            last_commit: last_commit_receiver,
            shutdown: shutdown.clone(),
            log: OnceLock::new(),
            findings: Mutex::default(),
            started: Instant::now(),
        });
        // Tokio's cooperative budget is not needed: the owner bounds its rounds and yields between them.
        let owner = tokio::spawn(tokio::task::unconstrained(owner.run()));
        let replica = Self {
            shared,
            owner,
            servers: JoinSet::new(),
            ending: CancellationToken::new(),
            shutdown,
        };
        (replica, machine)
    }

    /// Starts the servers of both ports.
    fn serve(
        &mut self,
        listeners: Listeners,
        (services, logins): (Routes, Logins),
        metrics: Option<metrics_exporter_prometheus::PrometheusHandle>,
    ) -> Replication {
        if let Some(tokens) = logins.tokens {
            self.shared.credentials.accept_tokens(tokens.clone());
            let ending = self.ending.clone();
            tokio::spawn(async move { ending.run_until_cancelled(tokens.refresh()).await });
        }
        let replication = Replication::new();
        let grpc = grpc::serve(
            self.shared.clone(),
            replication.clone(),
            services,
            listeners.grpc,
            &self.ending,
        );
        self.servers.spawn(grpc);
        if let Some(listener) = listeners.metrics {
            let routes = http::metrics_routes(self.shared.clone(), metrics.clone());
            self.serve_http(Credentials::default(), listener, routes);
        }
        let routes = http::routes(self.shared.clone(), metrics).merge(logins.pages);
        self.serve_http(self.shared.credentials.clone(), listeners.http, routes);
        replication
    }

    fn serve_http(&mut self, credentials: Credentials, listener: Listener, routes: axum::Router) {
        let idle = self.shared.config.http_idle_timeout;
        let ending = self.ending.clone();
        self.servers.spawn(async move {
            let end = async move { ending.cancelled().await };
            let served =
                http::serve_with_timeout(&credentials, listener, routes, idle, Box::pin(end)).await;
            served.map_err(|error| ReplicaError::Server {
                name: "HTTP",
                source: error.into(),
            })
        });
    }

    /// Waits for the shutdown signal and drains the replica, or returns the first failure.
    async fn supervise(
        &mut self,
        write_failed: oneshot::Receiver<WriteError>,
    ) -> Result<(), ReplicaError> {
        let (shutdown, shared) = (self.shutdown.clone(), self.shared.clone());
        let orderly = async {
            shutdown.draining().await;
            tokio::select! {
                () = handover::drain(&shared) => {}
                () = shutdown.stopping() => tracing::warn!("stopping at once"),
            }
        };
        tokio::select! {
            biased;
            Ok(error) = write_failed => Err(error.into()),
            () = orderly => Ok(()),
            ended = ended(&mut self.servers) => ended,
            ended = &mut self.owner => Err(owner_ended(ended)),
            error = stopped(&self.shared) => Err(error),
            error = removal::removed(&self.shared) => Err(error),
        }
    }

    /// The cause of the error that was noticed first. A failure of the disk or of the owner task
    /// also ends replication, and on a busy machine that can be noticed before the failure itself.
    async fn cause(&mut self, noticed: ReplicaError, writer: &Writer) -> ReplicaError {
        if let Some(failure) = writer.failure() {
            return failure.into();
        }
        if !matches!(
            noticed,
            ReplicaError::Replication(_) | ReplicaError::Stopped(_)
        ) {
            return noticed;
        }
        match timeout(LINGER, &mut self.owner).await {
            Ok(Ok(Ok(()))) | Err(_) => noticed,
            Ok(failed) => owner_ended(failed),
        }
    }

    /// Stops the servers, replication and the owner, each within a few seconds.
    async fn end(mut self) {
        self.ending.cancel();
        let at_once = self.shutdown.clone();
        let ended = async { while self.servers.join_next().await.is_some() {} };
        tokio::select! {
            _ = timeout(LINGER, ended) => {}
            () = at_once.stopping() => {}
        }
        self.servers.shutdown().await;
        if let Some(log) = self.shared.log.get() {
            let _ = timeout(LINGER, log.shutdown()).await;
        }
        // The owner ends when replication closes its channel. If it does not, abort it.
        if !self.owner.is_finished() && timeout(LINGER, &mut self.owner).await.is_err() {
            self.owner.abort();
        }
    }
}

/// Starts replication once it is certain that this replica may vote.
async fn start(
    shared: Arc<Shared>,
    replication: &Replication,
    machine: mpsc::Sender<MachineEvent>,
    database: &Database,
    writer: &Writer,
) -> Result<(), ReplicaError> {
    let admission = match shared.had_state {
        true => {
            bootstrap::compare_starts(&shared).await?;
            Admission::Member
        }
        false if shared.config.join => {
            bootstrap::join(&shared).await?;
            Admission::Member
        }
        false => bootstrap::admission(&shared).await?,
    };
    let config = shared
        .config
        .replication(shared.disk.0, shared.credentials.clone());
    let log = ReplicatedLog::start(config, database, writer, machine).await?;
    if let Some(member) = log.members().member(shared.config.replica)
        && member.disk != 0
        && member.disk != shared.disk.0
    {
        log.shutdown().await;
        return Err(ReplicaError::WipedDisk {
            replica: shared.config.replica,
            witness: "its own log".to_owned(),
            known: triumvir_protocol::DiskId(member.disk),
            found: shared.disk,
        });
    }
    replication.set(log.service());
    let _ = shared.log.set(log.clone());
    let _ = shared.inbox.send(Input::Started(log.clone())).await;
    tokio::spawn(clock_sync::run(shared.clone()));
    tokio::spawn(health::run(shared.clone(), log.clone(), writer.clone()));
    tokio::spawn(findings::run(shared.clone()));
    tokio::spawn(feature_level::run(shared.clone()));
    tokio::spawn(address_changes::run(shared.clone(), log.clone()));
    tokio::spawn(stale_copies::run(shared.clone()));
    if let Admission::Founder(members) = admission {
        bootstrap::form_cluster(&log, members).await?;
    }
    Ok(())
}

/// Why the owner task has ended, although nobody asked it to.
fn owner_ended(ended: Result<Result<(), ReplicaError>, JoinError>) -> ReplicaError {
    match ended {
        Ok(Ok(())) => task("owner", "replication closed its channel"),
        Ok(Err(error)) => error,
        Err(error) => task("owner", &error.to_string()),
    }
}

fn task(name: &'static str, reason: &str) -> ReplicaError {
    ReplicaError::Task {
        name,
        reason: reason.to_owned(),
    }
}

/// Waits until a server ends. Servers end only when they fail or are stopped.
async fn ended(servers: &mut JoinSet<Result<(), ReplicaError>>) -> Result<(), ReplicaError> {
    match servers.join_next().await {
        Some(Ok(result)) => result.and(Err(task("server", "it ended unexpectedly"))),
        Some(Err(error)) => Err(task("server", &error.to_string())),
        None => std::future::pending().await,
    }
}

/// Waits until replication has stopped because of a failure.
async fn stopped(shared: &Shared) -> ReplicaError {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let Some(log) = shared.log.get() else {
            continue;
        };
        if let Some(why) = log.old_copy() {
            shared.starts.mark(&why);
            return ReplicaError::OldCopy(why);
        }
        if let Some(why) = shared.starts.old_copy() {
            return ReplicaError::OldCopy(why);
        }
        if let Some(reason) = log.status().stopped {
            return ReplicaError::Stopped(triumvir_replication::Stopped { reason });
        }
    }
}
