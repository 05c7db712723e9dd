//! A test replica with its data folder, gRPC server and replicated state, and a cluster of such
//! replicas.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use triumvir_replication::{Config, MachineEvent, Member, ReplicatedLog};
use triumvir_storage::{Database, Limits, Options, Writer};

use crate::link::Link;

/// Generous, because only a hanging test waits this long.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An address without a listener.
const UNREACHABLE: &str = "127.0.0.1:1";

/// Waits for `wait`, and fails the test after [`TIMEOUT`].
pub(crate) async fn within<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, wait)
        .await
        .expect("the condition never held")
}

/// Polls until the condition holds.
pub(crate) async fn eventually(holds: impl Fn() -> bool) {
    within(async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// The disk id of a replica's first disk.
pub(crate) fn disk(id: u64) -> u128 {
    0xD15C_0000 + u128::from(id)
}

type Tune = fn(&mut Config);

pub(crate) struct Replica {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) log: ReplicatedLog,
    folder: TempDir,
    tune: Tune,
    pub(crate) writer: Writer,
    state: watch::Receiver<Vec<String>>,
    refused: Arc<AtomicU64>,
    stop_server: oneshot::Sender<()>,
    server: JoinHandle<()>,
}

impl Replica {
    pub(crate) async fn start(id: u64, tune: Tune) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), id, disk(id), tune).await
    }

    async fn start_in(folder: TempDir, id: u64, disk: u128, tune: Tune) -> Self {
        let database = Database::open(folder.path(), &Options::default()).unwrap();
        let writer = Writer::start(&database, Limits::default());
        let (events, inbox) = mpsc::channel(64);
        let (sender, state) = watch::channel(Vec::new());
        tokio::spawn(own(inbox, sender));
        let mut config = Config::new("test", id, disk);
        // The leader stays on a slow machine, too.
        config.election_timeout_min = std::time::Duration::from_secs(2);
        config.election_timeout_max = std::time::Duration::from_secs(3);
        tune(&mut config);
        let log = ReplicatedLog::start(config, &database, &writer, events)
            .await
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (stop_server, stopped) = oneshot::channel::<()>();
        let refused = Arc::new(AtomicU64::new(0));
        let service = Counting {
            inner: log.service(),
            refused: refused.clone(),
        };
        let server = tokio::spawn(async move {
            let serve = Server::builder()
                .add_service(service)
                .serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)));
            // Drop connections without draining them, as when a process dies.
            tokio::select! {
                served = serve => served.unwrap(),
                _ = stopped => {}
            }
        });
        // Only the writer thread keeps the database open now.
        drop(database);
        Self {
            id,
            address,
            log,
            folder,
            tune,
            writer,
            state,
            refused,
            stop_server,
            server,
        }
    }

    pub(crate) fn state(&self) -> Vec<String> {
        self.state.borrow().clone()
    }

    /// Waits until `count` proposals are applied here.
    pub(crate) async fn applied(&self, count: usize) {
        let mut state = self.state.clone();
        within(state.wait_for(|state| state.len() >= count))
            .await
            .unwrap();
    }

    /// How many requests this replica has refused.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Ordering::SeqCst)
    }

    pub(crate) async fn stop(self) -> TempDir {
        let _ = self.stop_server.send(());
        self.server.await.unwrap();
        self.log.shutdown().await;
        let writer = self.writer.clone();
        tokio::task::spawn_blocking(move || writer.shutdown())
            .await
            .unwrap();
        self.folder
    }
}

/// Owns a replicated state: the list of all applied entries.
async fn own(mut inbox: mpsc::Receiver<MachineEvent>, state: watch::Sender<Vec<String>>) {
    while let Some(event) = inbox.recv().await {
        match event {
            MachineEvent::Apply { entries, done } => {
                let texts = entries.into_iter().map(|entry| text(&entry.data));
                state.send_modify(|state| state.extend(texts));
                let _ = done.send(());
            }
            MachineEvent::Snapshot { reply, .. } => {
                let _ = reply.send(Bytes::from(state.borrow().join(" ")).into());
            }
            MachineEvent::Install {
                state: installed,
                done,
                ..
            } => {
                let texts = text(&installed).split(' ').map(str::to_owned).collect();
                state.send_replace(texts);
                let _ = done.send(());
            }
        }
    }
}

fn text(data: &[u8]) -> String {
    String::from_utf8(data.to_vec()).unwrap()
}

/// Counts the refusals among a service's answers.
#[derive(Clone)]
struct Counting<S> {
    inner: S,
    refused: Arc<AtomicU64>,
}

impl<S: tonic::server::NamedService> tonic::server::NamedService for Counting<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> tonic::codegen::Service<tonic::codegen::http::Request<B>> for Counting<S>
where
    S: tonic::codegen::Service<
            tonic::codegen::http::Request<B>,
            Response = tonic::codegen::http::Response<tonic::body::Body>,
        >,
    S::Future: Send + 'static,
    S::Error: Send,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = futures::future::BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(
        &mut self,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: tonic::codegen::http::Request<B>) -> Self::Future {
        let refused = self.refused.clone();
        let answer = self.inner.call(request);
        Box::pin(async move {
            let answer = answer.await?;
            let failed_precondition = (tonic::Code::FailedPrecondition as i32).to_string();
            if answer
                .headers()
                .get("grpc-status")
                .is_some_and(|code| code.as_bytes() == failed_precondition.as_bytes())
            {
                refused.fetch_add(1, Ordering::SeqCst);
            }
            Ok(answer)
        })
    }
}

pub(crate) struct Cluster {
    replicas: BTreeMap<u64, Replica>,
    stopped: BTreeMap<u64, (TempDir, Tune)>,
    /// Replicas that run on a new disk, whose id the cluster does not know.
    unknown_disks: Vec<u64>,
    /// The network links, by source and target.
    links: BTreeMap<(u64, u64), Link>,
    /// The replica to which all links are slow.
    slow: Option<u64>,
}

impl Cluster {
    /// Starts and forms a cluster of `size` replicas.
    pub(crate) async fn start(size: u64, tune: Tune) -> Self {
        let (replicas, stopped, links) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let mut cluster = Self {
            replicas,
            stopped,
            unknown_disks: Vec::new(),
            links,
            slow: None,
        };
        for id in 1..=size {
            cluster.add(Replica::start(id, tune).await).await;
        }
        let members = cluster.replicas().map(|replica| {
            assert_eq!(replica.log.replica(), replica.id);
            (
                replica.id,
                Member {
                    address: replica.address.clone(),
                    disk: disk(replica.id),
                },
            )
        });
        let members: BTreeMap<_, _> = members.collect();
        for replica in cluster.replicas() {
            assert!(replica.log.is_pristine().await.unwrap());
        }
        cluster.replica(1).log.initialize(members).await.unwrap();
        cluster
    }

    pub(crate) fn replica(&self, id: u64) -> &Replica {
        &self.replicas[&id]
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.values()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        self.replicas.keys().copied()
    }

    pub(crate) fn other_than(&self, id: u64) -> u64 {
        self.ids().find(|other| *other != id).unwrap()
    }

    /// Waits until one running replica leads, and all running replicas agree on it, except those on
    /// unknown disks.
    pub(crate) async fn leader(&self) -> u64 {
        within(async {
            loop {
                let members = self
                    .replicas()
                    .filter(|replica| !self.unknown_disks.contains(&replica.id));
                let mut known = members.map(|replica| {
                    let leadership = *replica.log.leadership().borrow();
                    leadership
                        .leader
                        .filter(|leader| *leader != replica.id || leadership.is_leader)
                });
                let first = known.next().unwrap();
                if let Some(leader) = first
                    && self.replicas.contains_key(&leader)
                    && known.all(|other| other == first)
                {
                    return leader;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
    }

    pub(crate) async fn stop(&mut self, id: u64) {
        let replica = self.replicas.remove(&id).unwrap();
        let tune = replica.tune;
        self.stopped.insert(id, (replica.stop().await, tune));
    }

    /// Restarts a stopped replica on its disk. It listens on a new port, and the others learn its
    /// address.
    pub(crate) async fn restart(&mut self, id: u64) {
        let (folder, tune) = self.stopped.remove(&id).unwrap();
        self.add(Replica::start_in(folder, id, disk(id), tune).await)
            .await;
    }

    /// Copies the folder of a stopped replica.
    pub(crate) fn copy(&self, id: u64) -> TempDir {
        let copy = tempfile::tempdir().unwrap();
        copy_files(self.stopped[&id].0.path(), copy.path());
        copy
    }

    /// Puts a copy in the place of a stopped replica's folder.
    pub(crate) fn put_back(&self, id: u64, copy: &TempDir) {
        copy_files(copy.path(), self.stopped[&id].0.path());
    }

    /// Starts a stopped replica on an empty disk.
    pub(crate) async fn wipe(&mut self, id: u64) {
        let (folder, tune) = self.stopped.remove(&id).unwrap();
        drop(folder);
        let fresh = tempfile::tempdir().unwrap();
        self.unknown_disks.push(id);
        self.add(Replica::start_in(fresh, id, disk(id) << 32, tune).await)
            .await;
    }

    /// Connects a running replica with all others.
    pub(crate) async fn add(&mut self, replica: Replica) {
        self.replicas.insert(replica.id, replica);
        self.heal().await;
    }

    /// Cuts both directions between two replicas.
    pub(crate) async fn cut(&mut self, one: u64, other: u64) {
        for (from, to) in [(one, other), (other, one)] {
            self.replicas[&from].log.override_address(to, UNREACHABLE);
            if let Some(link) = self.links.remove(&(from, to)) {
                link.cut().await;
            }
        }
    }

    /// Starts a stopped replica behind slow links.
    pub(crate) async fn restart_far_away(&mut self, id: u64) {
        self.slow = Some(id);
        self.links.retain(|(_, to), _| *to != id);
        self.restart(id).await;
    }

    /// Reconnects all replicas.
    pub(crate) async fn heal(&mut self) {
        let ids: Vec<u64> = self.ids().collect();
        self.connect(&ids).await;
    }

    /// Reconnects two replicas.
    pub(crate) async fn reconnect(&mut self, one: u64, other: u64) {
        self.connect(&[one, other]).await;
    }

    /// Connects these replicas with each other.
    async fn connect(&mut self, ids: &[u64]) {
        let pairs = ids
            .iter()
            .flat_map(|from| ids.iter().map(move |to| (*from, *to)));
        for (from, to) in pairs {
            let target = &self.replicas[&to].address;
            let open = self
                .links
                .get(&(from, to))
                .is_some_and(|link| link.target == *target);
            if from == to || open {
                continue;
            }
            let link = Link::open(target, self.slow == Some(to)).await;
            self.links.insert((from, to), link);
        }
        for ((from, to), link) in &self.links {
            if let Some(replica) = self.replicas.get(from) {
                replica.log.override_address(*to, link.address.clone());
            }
        }
    }

    pub(crate) async fn shutdown(self) {
        for replica in self.replicas.into_values() {
            replica.stop().await;
        }
    }
}

/// Replaces the files in the folder `to`.
fn copy_files(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(to).unwrap() {
        std::fs::remove_file(entry.unwrap().path()).unwrap();
    }
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}
