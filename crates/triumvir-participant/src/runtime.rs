//! Starts and stops the parts of a participant: the owner task, the sessions, the peers' hub and
//! the gRPC server.

mod tasks;

use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;
use tonic_health::ServingStatus;
use triumvir_protocol::{Participant, ParticipantId, Rules};
use triumvir_storage::{Limits, Writer};
use triumvir_transport::{Listener, Protocol};

use self::tasks::{Running, carry, watch_all};
use crate::api::maintenance::MaintenanceService;
use crate::api::prepared::PreparedWorkService;
use crate::api::server;
use crate::carried::OfferState;
use crate::config::Config;
use crate::driver::erased::AnyResource;
use crate::driver::{Driver, HolderTerm, Unvoted};
use crate::error::{RunError, StartError};
use crate::journal::open::DataFolder;
use crate::journal::seen::Seen;
use crate::members::context::{Context, Input};
use crate::members::registration::{Before, register};
use crate::members::succession;
use crate::network::addresses::PeerAddresses;
use crate::network::peers::{self, Hub, PeerService};
use crate::network::replicas::Replicas;
use crate::network::router::{PeerCommand, Router};
use crate::network::sessions;
use crate::resource::Resource;
use crate::simulation::Post;
use crate::{Write, Writes};

/// How long connections may take to close at shutdown.
const CLOSE_MAX: Duration = Duration::from_secs(1);
/// How long the row of an ended branch waits for the next vote, so that both share a transaction of the database.
const ROW_DELAY: Duration = Duration::from_millis(10);

/// Builds a [`Runtime`]. See [`Runtime::builder`].
#[derive(Debug)]
pub struct Builder<R> {
    config: Config,
    directory: DataFolder,
    resource: R,
    routes: RoutesBuilder,
    names: Vec<&'static str>,
    post: Option<Arc<dyn Post>>,
}

/// A participant that is ready to run. Its resource has recovered all live branches, and its port
/// is open. It answers no request before [`run`](Self::run).
#[derive(Debug)]
pub struct Runtime<R> {
    parts: Parts,
    resource: PhantomData<Arc<R>>,
}

/// A [`Runtime`] without the type of its resource.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) context: Arc<Context>,
    resource: Arc<dyn AnyResource>,
    directory: DataFolder,
    term: Option<HolderTerm>,
    unvoted: Option<Unvoted>,
    writes: Writes,
    listener: Listener,
    local: SocketAddr,
    services: server::Services,
    pub(crate) inbox: mpsc::Receiver<Input>,
    commands: mpsc::Receiver<PeerCommand>,
    hub: mpsc::Sender<PeerCommand>,
}

impl<R: Resource> Builder<R> {
    /// Serves another gRPC service on the participant's port. If connections are encrypted, only clients
    /// and operators may call it.
    #[must_use]
    pub fn serve<S>(mut self, service: S) -> Self
    where
        S: tonic::codegen::Service<
                tonic::codegen::http::Request<tonic::body::Body>,
                Response = tonic::codegen::http::Response<tonic::body::Body>,
                Error = std::convert::Infallible,
            > + tonic::server::NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Future: Send + 'static,
    {
        self.names.push(S::NAME);
        self.routes.add_service(service);
        self
    }

    /// Takes all messages through the `post` of a simulation.
    #[doc(hidden)]
    #[must_use]
    pub fn through(mut self, post: Arc<dyn Post>) -> Self {
        self.post = Some(post);
        self
    }

    /// Recovers the resource's branches and opens the port.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn build(self) -> Result<Runtime<R>, StartError> {
        let resource = Arc::new(self.resource);
        let parts = Parts::start(
            self.config,
            self.directory,
            resource,
            self.routes,
            self.names,
        );
        let mut parts = parts.await?;
        if let Some(post) = self.post {
            parts.detour(post);
        }
        Ok(Runtime {
            parts,
            resource: PhantomData,
        })
    }
}

impl<R: Resource> Runtime<R> {
    /// Starts to build a participant with the settings `config` and its opened data directory.
    pub fn builder(config: Config, directory: DataFolder, resource: R) -> Builder<R> {
        Builder {
            config,
            directory,
            resource,
            routes: RoutesBuilder::default(),
            names: Vec::new(),
            post: None,
        }
    }

    /// The address on which the participant listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.parts.local
    }

    /// Takes part in transactions until `shutdown` resolves or an error forces the participant to
    /// stop.
    ///
    /// With a new data directory, the participant first waits until the cluster has registered it.
    /// With a known one, it serves its peers at once and can end branches in doubt together with
    /// them, even if no replica is running. It accepts new branches only after the cluster has
    /// accepted this start. Until then it does not answer its peers about transactions that are not
    /// in its journal.
    ///
    /// On return all submitted writes are on disk and the directory is released. The next start
    /// continues the branches that have not ended.
    ///
    /// # Errors
    ///
    /// See [`RunError`]. After a disk failure, a restart may help. After any other error, remove
    /// the cause first.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
        let stop = CancellationToken::new();
        let mut running = self.parts.run(stop.clone());
        tokio::select! {
            biased;
            () = shutdown => stop.cancel(),
            ended = &mut running => return ended,
        }
        running.await
    }
}

// An `async fn` is compiled in every crate that awaits it. The boxed futures are compiled here.
impl Parts {
    fn start(
        config: Config,
        directory: DataFolder,
        resource: Arc<dyn AnyResource>,
        routes: RoutesBuilder,
        names: Vec<&'static str>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::recover(config, directory, resource, routes, names))
    }

    fn run(self, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), RunError>> {
        Box::pin(self.run_until(shutdown))
    }

    /// Recovers the resource's branches and opens the port.
    async fn recover(
        config: Config,
        directory: DataFolder,
        resource: Arc<dyn AnyResource>,
        routes: RoutesBuilder,
        names: Vec<&'static str>,
    ) -> Result<Self, StartError> {
        let (tidy, term) = recover(&directory, &*resource).await?;
        let credentials = config.credentials()?;
        if directory.rows.is_none() {
            credentials.keep_revocations_in(&config.data);
        }
        let (listener, local) = bind(&config).await?;
        let advertise = config
            .advertise
            .clone()
            .unwrap_or_else(|| local.to_string());
        let (sender, inbox) = mpsc::channel(config.limits.inbox_frames_max);
        let writes = start_writer(&directory);
        let unvoted = Unvoted::of(&*resource, &directory, &writes).map_err(StartError::Journal)?;
        if let Some(write) = tidy {
            drop(writes.submit(write));
        }
        let (hub, commands) = mpsc::channel(peers::COMMANDS_MAX);
        let known = directory.contents.peers.clone();
        let peer_addresses =
            PeerAddresses::new(config.peer_addresses.clone(), known, writes.clone());
        let context = Arc::new(Context {
            disk: directory.disk,
            credentials,
            advertise,
            kind: resource.kind(),
            peer_addresses: Arc::new(peer_addresses),
            replicas: Replicas::new(
                config.replicas.clone(),
                directory.contents.replicas.clone(),
                writes.clone(),
            ),
            seen: Arc::new(Seen::new(directory.contents.seen)),
            rows: directory.rows.clone(),
            oversight: directory.oversight.clone(),
            writes: writes.clone(),
            router: Arc::new(Router::new(hub.clone())),
            inbox: sender,
            drained: watch::Sender::new(directory.contents.drained),
            drain_order: directory.contents.drain_order.into(),
            trouble: watch::Sender::new(resource.trouble().unwrap_or_default()),
            findings: watch::Sender::default(),
            identity: watch::Sender::new(resource.identity().unwrap_or_default()),
            carried: OfferState::new(resource.carrier().is_some()),
            store: Arc::downgrade(&resource),
            config,
        });
        if let Some(reported) = directory.oversight.replicas.clone() {
            context.replicas.refresh(reported);
        }
        let maintenance = MaintenanceService::new(&resource, context.clone());
        let prepared = PreparedWorkService::new(&resource, context.clone());
        let services = server::Services::new(routes, names, maintenance, prepared).await?;
        Ok(Self {
            context,
            resource,
            directory,
            term,
            unvoted,
            writes,
            listener,
            local,
            services,
            inbox,
            commands,
            hub,
        })
    }

    async fn run_until(self, shutdown: CancellationToken) -> Result<(), RunError> {
        let writer = self.writes.writer.clone();
        let (failure, failed) = oneshot::channel();
        writer.on_failure(|error| {
            // The receiver is gone only when the process is about to stop.
            let _ = failure.send(error);
        });
        let mut running = Running::default();
        let ended = tokio::select! {
            biased;
            Ok(error) = failed => Err(error.into()),
            () = shutdown.cancelled() => Ok(()),
            // A disk failure can end a task before the writer has reported it.
            error = self.take_part(&mut running) => Err(writer.failure().map_or(error, Into::into)),
        };
        tracing::info!("stopping");
        running.end().await;
        if let Err(error) = triumvir_storage::spawn_blocking(move || writer.shutdown()).await {
            tracing::error!(%error, "the journal could not be closed");
        }
        ended
    }

    /// Starts all tasks. Returns when one of them has ended, because each must run until shutdown.
    async fn take_part(self, running: &mut Running) -> RunError {
        let before = Before::new(&self.directory.contents);
        let (context, writes) = (self.context.clone(), self.writes.clone());
        let health = self.services.health();
        let mut known = None;
        let waits = context
            .rows
            .as_ref()
            .is_some_and(|rows| rows.registers_first);
        let id = match before.registration.filter(|_| !waits) {
            Some((id, _)) => id,
            None => match register(&context, &writes, before).await {
                Ok(registered) => {
                    let id = registered.0.id;
                    known = Some(registered);
                    id
                }
                Err(error) => return error,
            },
        };
        let resource = self.resource.clone();
        self.spawn(id, running);
        running.tasks.spawn(async move {
            let registered = match known {
                Some(registered) => Ok(registered),
                None => register(&context, &writes, before).await,
            };
            let (registration, left) = match registered {
                Ok(registered) => registered,
                Err(error) => return error,
            };
            // The owner task is gone only when the process is about to stop.
            let accepted = Input::Registered(registration, left.open);
            let _ = context.inbox.send(accepted).await;
            health.set_service_status("", ServingStatus::Serving).await;
            let sessions = sessions::keep_all(context.clone(), registration);
            let succession = succession::remove_former(&context, &*resource, left.replaced);
            tokio::pin!(sessions);
            tokio::select! {
                error = &mut sessions => error,
                () = succession => sessions.await,
            }
        });
        match running.tasks.join_next().await {
            Some(Ok(error)) => error,
            Some(Err(error)) => RunError::Panicked(error.to_string()),
            None => RunError::Panicked("all tasks have stopped".to_owned()),
        }
    }

    /// Starts the tasks that need the participant's id: the owner task, the peers' hub and the
    /// server.
    fn spawn(self, id: ParticipantId, running: &mut Running) {
        let Self {
            context,
            resource,
            directory,
            term,
            unvoted,
            writes,
            listener,
            local,
            services,
            inbox,
            commands,
            hub,
        } = self;
        let journal = directory.contents;
        let mut participant = Participant::restore(
            Rules::of_this_process(),
            id,
            journal.horizon,
            journal.branches,
        );
        if term.is_some() && resource.holds_journal() {
            participant = participant.with_commit_as_acceptance();
        }
        let (router, carried) = (
            context.router.clone(),
            carry(&context, &*resource, &mut running.tasks),
        );
        let driver = Driver::new(
            participant,
            resource,
            &context.config,
            writes,
            router,
            inbox,
            context.drained.clone(),
        )
        .with_marks(journal.joined, context.seen.clone())
        .with_term(term, carried)
        .with_unvoted(unvoted);
        let Running {
            stop,
            tasks,
            server: tracker,
        } = running;
        let token = stop.clone();
        tasks.spawn(async move {
            driver.run(token).await;
            RunError::Panicked("the owner task has stopped".to_owned())
        });
        let peer_hub = Hub::new(id, context.clone(), commands);
        tasks.spawn(async move {
            peer_hub.run().await;
            RunError::Panicked("the peers' hub has stopped".to_owned())
        });
        tracing::info!(name = context.config.name, %id, listen = %local, "serving");
        watch_all(&context, tasks);
        let incoming = context.credentials.accept(listener, Protocol::Http2);
        let (name, gate) = (context.config.name.clone(), context.credentials.gate());
        let peers = PeerService::server(id, context, hub);
        let token = stop.clone();
        // The server is not in `tasks`, so that its connections can still close after the tasks
        // have ended.
        let server = tracker.spawn(async move {
            server::serve((&name, gate), services, peers, incoming, token, CLOSE_MAX).await
        });
        tasks.spawn(async move { server.await.unwrap_or_else(|_| RunError::Serve(None)) });
    }
}

fn start_writer(directory: &DataFolder) -> Writes {
    let mut limits = Limits::default();
    if directory.rows.is_some() {
        limits.delay = ROW_DELAY;
    }
    let writer = Writer::start(&directory.database, limits);
    Writes::new(writer, directory.journal.clone())
}

/// Has the resource recover its branches. Returns its write, and what else the driver needs for a journal in tables.
async fn recover(
    directory: &DataFolder,
    resource: &dyn AnyResource,
) -> Result<(Option<Write>, Option<HolderTerm>), StartError> {
    let branches = directory.live();
    let live = branches.len();
    let failed = |source| StartError::Recover { live, source };
    let tidy = resource.recover(branches).await.map_err(failed)?;
    let term = match directory.rows.clone() {
        Some(rows) => Some(
            HolderTerm::begin(rows, &directory.contents, resource)
                .await
                .map_err(failed)?,
        ),
        None => None,
    };
    if live > 0 {
        tracing::info!(live, "the resource has recovered its live branches");
    }
    Ok((tidy, term))
}

async fn bind(config: &Config) -> Result<(Listener, SocketAddr), StartError> {
    let listen = config.listen;
    if let Some(guest) = config.guest() {
        return Ok((guest.among.listen(&config.name, listen), listen));
    }
    let wrong = |source| StartError::Listen { listen, source };
    let listener = Listener::bind(listen).await.map_err(wrong)?;
    let local = listener.local_addr().map_err(wrong)?;
    Ok((listener, local))
}
