//! A cluster of three replicas for tests, and helpers to call it.

use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Request, Status};
use triumvir_replica::{Config, InitialCluster, Listeners, ReplicaError, Shutdown, run_on};
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::{Failure, v1};
use uuid::Uuid;

/// How long a condition may take to become true. This is much longer than any condition usually
/// takes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Repeats `attempt` until it returns something.
pub(crate) async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> T {
    let until = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = attempt().await {
            return found;
        }
        assert!(Instant::now() < until, "timed out: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// One replica.
pub(crate) struct Replica {
    pub(crate) config: Config,
    pub(crate) http: SocketAddr,
    pub(crate) shutdown: Shutdown,
    running: Option<JoinHandle<Result<(), ReplicaError>>>,
}

/// Three replicas.
pub(crate) struct Cluster {
    pub(crate) replicas: Vec<Replica>,
    folder: TempDir,
}

pub(crate) async fn listener(address: &str) -> TcpListener {
    TcpListener::bind(address).await.unwrap()
}

impl Replica {
    async fn start(config: Config, listeners: Listeners) -> Self {
        let (http, shutdown) = (listeners.http.local_addr().unwrap(), Shutdown::new());
        let running = tokio::spawn(run_on(
            config.clone(),
            listeners,
            Routes::default(),
            shutdown.clone(),
        ));
        Self {
            config,
            http,
            shutdown,
            running: Some(running),
        }
    }

    pub(crate) fn address(&self) -> &str {
        &self.config.initial_cluster.members()[&self.config.replica]
    }

    pub(crate) fn channel(&self) -> Channel {
        let uri = format!("http://{}", self.address());
        Channel::from_shared(uri).unwrap().connect_lazy()
    }

    pub(crate) fn transactions(&self) -> TransactionsClient<Channel> {
        TransactionsClient::new(self.channel())
    }

    pub(crate) async fn status(&self) -> Option<v1::StatusResponse> {
        let mut request = Request::new(v1::StatusRequest {});
        request.set_timeout(Duration::from_secs(30));
        let answer = ClusterClient::new(self.channel()).status(request).await;
        answer.ok().map(tonic::Response::into_inner)
    }

    /// Waits until the replica has ended.
    pub(crate) async fn ended(&mut self) -> Result<(), ReplicaError> {
        let running = self.running.take().expect("it was started");
        tokio::time::timeout(TIMEOUT, running)
            .await
            .expect("it ends")
            .expect("no panic")
    }

    /// Stops the replica at once, without draining and without a transfer of the leadership.
    pub(crate) async fn stop(&mut self) {
        self.shutdown.stop();
        self.ended().await.unwrap();
    }

    /// Starts the replica again with its own data folder, or with `data`.
    pub(crate) async fn restart(&mut self, data: Option<PathBuf>) {
        let mut config = self.config.clone();
        config.data = data.unwrap_or(config.data);
        let listeners = Listeners {
            grpc: listener(self.address()).await.into(),
            http: listener("127.0.0.1:0").await.into(),
            metrics: None,
        };
        *self = Self::start(config, listeners).await;
    }
}

impl Cluster {
    /// Starts three replicas, with settings changed by `set`, and waits until one leads.
    pub(crate) async fn start(set: impl Fn(&mut Config)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut sockets = Vec::new();
        for replica in 1..=3_u64 {
            let grpc = listener("127.0.0.1:0").await;
            let http = listener("127.0.0.1:0").await;
            sockets.push((
                replica,
                grpc.local_addr().unwrap().to_string(),
                Listeners {
                    grpc: grpc.into(),
                    http: http.into(),
                    metrics: None,
                },
            ));
        }
        let members = sockets
            .iter()
            .map(|(replica, address, _)| (*replica, address.clone()));
        let initial_cluster = InitialCluster::new(members).unwrap();
        let mut replicas = Vec::new();
        for (replica, _, listeners) in sockets {
            let mut config = Config {
                cluster: "test".to_owned(),
                replica,
                data: folder.path().join(replica.to_string()),
                initial_cluster: initial_cluster.clone(),
                vote_timeout: Duration::from_secs(20),
                applied_wait: Duration::from_secs(10),
                resend: Duration::from_millis(100),
                resend_max: Duration::from_millis(400),
                call_timeout: Duration::from_secs(30),
                away_after: Duration::from_secs(3600),
                ..Config::default()
            };
            // The leader stays on a slow machine, too.
            config.raft.election_timeout_min = Duration::from_secs(2);
            config.raft.election_timeout_max = Duration::from_secs(3);
            set(&mut config);
            replicas.push(Replica::start(config, listeners).await);
        }
        let cluster = Self { replicas, folder };
        cluster.leader().await;
        cluster
    }

    /// The path of another data folder.
    pub(crate) fn other_folder(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Waits until a replica reports that it leads, and returns its index.
    pub(crate) async fn leader(&self) -> usize {
        eventually("a replica leads", || async {
            for (index, replica) in self.replicas.iter().enumerate() {
                if replica.running.is_some()
                    && let Some(status) = replica.status().await
                    && status.leader == Some(replica.config.replica)
                    && status.epoch > 0
                {
                    return Some(index);
                }
            }
            None
        })
        .await
    }

    /// The index of a running replica that does not lead.
    pub(crate) async fn follower(&self) -> usize {
        let leader = self.leader().await;
        let follows = |index: &usize| *index != leader && self.replicas[*index].running.is_some();
        (0..3).find(follows).unwrap()
    }
}

/// A new transaction id.
pub(crate) fn new_txn() -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(Uuid::now_v7().as_bytes())
}

/// A request to commit, with the same payload for all participants.
pub(crate) fn commit_request(names: &[&str], payload: &str) -> v1::CommitRequest {
    let part = |name: &&str| v1::Part {
        participant: (*name).to_owned(),
        payload: payload.as_bytes().to_vec().into(),
    };
    v1::CommitRequest {
        wait: 0,
        txn: new_txn(),
        first_attempt: bytes::Bytes::new(),
        mode: v1::Mode::ThreePhase.into(),
        parts: names.iter().map(part).collect(),
        ..v1::CommitRequest::default()
    }
}

/// Asks `replica` to commit.
pub(crate) async fn commit(
    replica: &Replica,
    request: &v1::CommitRequest,
) -> Result<v1::CommitResponse, Failure> {
    let answer = replica.transactions().commit(request.clone()).await;
    answer
        .map(tonic::Response::into_inner)
        .map_err(|status| failure(&status))
}

/// Asks `replica` for the outcome.
pub(crate) async fn outcome(
    replica: &Replica,
    txn: &bytes::Bytes,
    decide: bool,
) -> Result<v1::OutcomeResponse, Failure> {
    let request = v1::OutcomeRequest {
        txn: txn.clone(),
        decide,
    };
    let answer = replica.transactions().outcome(request).await;
    answer
        .map(tonic::Response::into_inner)
        .map_err(|status| failure(&status))
}

pub(crate) fn failure(status: &Status) -> Failure {
    Failure::from_status(status)
}

pub(crate) fn decision(outcome: Option<&v1::Outcome>) -> v1::Decision {
    outcome.map(v1::Outcome::decision).unwrap_or_default()
}

pub(crate) fn cause(outcome: Option<&v1::Outcome>) -> v1::abort_cause::Kind {
    outcome
        .and_then(|outcome| outcome.cause.as_ref())
        .map(|cause| cause.kind())
        .unwrap_or_default()
}
