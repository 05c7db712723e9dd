//! Shared by the tests: participants in temporary folders, transactions, and waiting for
//! conditions.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use triumvir_participant::{
    Config, DataFolder, KvConfig, KvResource, Network, Resource, RunError, Runtime, Timers,
};
use triumvir_protocol::{Mode, ParticipantId, Payload, Request, Terms, TxnId};
use triumvir_wire::v1;
use triumvir_wire::v1::key_value_client::KeyValueClient;
use triumvir_wire::v1::kv_operation::Kind;

/// Much longer than any step takes. Only a failing test waits this long.
const DEADLINE: Duration = Duration::from_secs(60);

/// Waits for `future`. Panics if it takes too long.
pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future)
        .await
        .expect("timed out")
}

const NEVER: Duration = Duration::from_secs(3600);

/// Settings of participant `name`, which decides nothing by itself, however slow the machine is.
pub(crate) fn config(name: &str, data: &Path, replica: SocketAddr) -> Config {
    let mut config = impatient(name, data, replica);
    config.timers.inquire = NEVER;
    config.timers.fence = NEVER;
    config.timers.finish = NEVER;
    config
}

/// Settings of participant `name` with short timers.
pub(crate) fn impatient(name: &str, data: &Path, replica: SocketAddr) -> Config {
    let millis = Duration::from_millis;
    Config {
        name: name.to_owned(),
        cluster: "test".to_owned(),
        replicas: vec![replica.to_string()],
        data: data.to_owned(),
        timers: Timers {
            inquire: millis(100),
            fence: millis(250),
            fence_rank: millis(100),
            finish: millis(100),
            repeat_max: millis(500),
            ..Timers::default()
        },
        network: Network {
            reconnect_max: millis(200),
            ..Network::default()
        },
        ..Config::default()
    }
}

/// A running participant.
pub(crate) struct TestParticipant {
    pub(crate) address: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), RunError>>,
}

impl TestParticipant {
    /// Starts a key-value participant.
    pub(crate) async fn start(config: Config) -> Self {
        Self::start_kv(config, KvConfig::default()).await
    }

    pub(crate) async fn start_kv(config: Config, kv: KvConfig) -> Self {
        let folder = DataFolder::open(&config).unwrap();
        let resource = KvResource::new(&folder, kv);
        let reads = resource.service();
        let builder = Runtime::builder(config, folder, resource).serve(reads);
        Self::run(builder.build().await.unwrap())
    }

    /// Starts a participant with another resource.
    pub(crate) async fn start_with(
        config: Config,
        make: impl FnOnce(&DataFolder) -> Box<dyn Erased>,
    ) -> Self {
        let folder = DataFolder::open(&config).unwrap();
        let resource = make(&folder);
        resource.start(config, folder).await
    }

    pub(crate) fn run<R: Resource>(runtime: Runtime<R>) -> Self {
        let address = runtime.local_addr();
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(runtime.run(async {
            // Dropping the handle does not stop the participant.
            if stopped.await.is_err() {
                std::future::pending::<()>().await;
            }
        }));
        Self {
            address,
            stop,
            task,
        }
    }

    /// Shuts the participant down.
    pub(crate) async fn stop(self) {
        self.stop.send(()).unwrap();
        within(self.task).await.unwrap().unwrap();
    }

    /// Waits until the participant stops with an error.
    pub(crate) async fn end(self) -> RunError {
        within(self.task).await.unwrap().unwrap_err()
    }

    pub(crate) async fn reads(&self) -> KeyValueClient<Channel> {
        KeyValueClient::connect(format!("http://{}", self.address))
            .await
            .unwrap()
    }

    /// The committed values under `keys`.
    pub(crate) async fn get(&self, keys: &[&str]) -> Vec<Option<i64>> {
        let keys = keys
            .iter()
            .map(|key| Bytes::copy_from_slice(key.as_bytes()))
            .collect();
        let response = self
            .reads()
            .await
            .get(v1::GetRequest { keys })
            .await
            .unwrap();
        response
            .into_inner()
            .values
            .into_iter()
            .map(|result| result.value.map(integer))
            .collect()
    }

    /// The held locks: each key, and whether the lock is exclusive.
    pub(crate) async fn locks(&self) -> Vec<(String, bool)> {
        let response = self.reads().await.locks(v1::LocksRequest {}).await.unwrap();
        let locks = response.into_inner().locks.into_iter();
        locks
            .map(|lock| {
                (
                    String::from_utf8(lock.key.to_vec()).unwrap(),
                    lock.exclusive,
                )
            })
            .collect()
    }

    /// Waits until no lock is held.
    pub(crate) async fn unlocked(&self) {
        let free = async {
            while !self.locks().await.is_empty() {
                tokio::task::yield_now().await;
            }
        };
        within(free).await;
    }
}

/// A resource of any type, type-erased.
pub(crate) trait Erased {
    fn start(
        self: Box<Self>,
        config: Config,
        folder: DataFolder,
    ) -> std::pin::Pin<Box<dyn Future<Output = TestParticipant>>>;
}

impl<R: Resource> Erased for R {
    fn start(
        self: Box<Self>,
        config: Config,
        folder: DataFolder,
    ) -> std::pin::Pin<Box<dyn Future<Output = TestParticipant>>> {
        Box::pin(async move {
            TestParticipant::run(
                Runtime::builder(config, folder, *self)
                    .build()
                    .await
                    .unwrap(),
            )
        })
    }
}

pub(crate) fn integer(value: v1::KvValue) -> i64 {
    match value.kind {
        Some(v1::kv_value::Kind::Integer(number)) => number,
        other => panic!("{other:?} is no integer"),
    }
}

/// A new transaction id, newer than all before.
pub(crate) fn txn() -> TxnId {
    static LAST: AtomicU64 = AtomicU64::new(1_000);
    TxnId::at_millis(LAST.fetch_add(1, Ordering::Relaxed))
}

pub(crate) fn op(key: &str, kind: Kind) -> v1::KvOperation {
    v1::KvOperation {
        key: Bytes::copy_from_slice(key.as_bytes()),
        kind: Some(kind),
    }
}

pub(crate) fn put(key: &str, number: i64) -> v1::KvOperation {
    let kind = Some(v1::kv_value::Kind::Integer(number));
    op(key, Kind::Put(v1::KvValue { kind }))
}

pub(crate) fn add(key: &str, delta: i64) -> v1::KvOperation {
    op(
        key,
        Kind::Add(v1::KvAdd {
            delta,
            min: Some(0),
            max: None,
        }),
    )
}

pub(crate) fn get(key: &str) -> v1::KvOperation {
    op(key, Kind::Get(v1::KvGet {}))
}

pub(crate) fn payload(operations: &[v1::KvOperation]) -> Payload {
    v1::KvOperations {
        version: 1,
        operations: operations.to_vec(),
    }
    .encode_to_vec()
    .into()
}

pub(crate) fn results(results: &Payload) -> Vec<Option<i64>> {
    let results = v1::KvResults::decode(&**results).unwrap();
    assert_eq!(results.version, 1);
    results
        .results
        .into_iter()
        .map(|result| result.value.map(integer))
        .collect()
}

/// A transaction with its parts.
pub(crate) struct Job {
    pub(crate) txn: TxnId,
    pub(crate) terms: Terms,
    parts: Vec<(ParticipantId, Payload)>,
}

impl Job {
    pub(crate) fn new(parts: &[(ParticipantId, Payload)]) -> Self {
        let terms = Terms::of(Mode::ThreePhase, parts).unwrap();
        Self {
            txn: txn(),
            terms,
            parts: parts.to_vec(),
        }
    }

    pub(crate) fn one(id: ParticipantId, operations: &[v1::KvOperation]) -> Self {
        Self::new(&[(id, payload(operations))])
    }

    pub(crate) fn can_commit(&self, id: ParticipantId) -> Request {
        let payload = self
            .parts
            .iter()
            .find(|part| part.0 == id)
            .map(|part| part.1.clone());
        Request::CanCommit {
            terms: self.terms.clone(),
            payload,
            age: self.txn,
        }
    }
}

/// A copy of a data folder, as it would be after a crash at this moment.
pub(crate) fn crash_image(data: &Path) -> tempfile::TempDir {
    let image = tempfile::tempdir().unwrap();
    for entry in std::fs::read_dir(data).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), image.path().join(entry.file_name())).unwrap();
    }
    image
}
