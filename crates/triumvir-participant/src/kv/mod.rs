//! The key-value [`Resource`]. `triumvir-kv` implements operations and locks; this module stores
//! its data in the participant's database.

mod directory;
mod messages;
mod payload;
mod reads;
mod recent;
mod state;
mod store;
mod tables;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use triumvir_kv::{Age, Changes, Intent, Vote};
use triumvir_protocol::{ParticipantKind, Payload, TxnId};
use triumvir_storage::Database;
use triumvir_wire::document::is_document;
use triumvir_wire::v1::key_value_server::KeyValueServer;

pub use self::directory::{KvFolder, KvFolderError};
use self::messages::encode_intent;
use self::reads::KvReads;
use self::state::{KvStore, PrepareStep};
use crate::Write;
use crate::api::error_codes::WithErrorCodes;
use crate::journal::open::DataFolder;
use crate::resource::{BranchId, Prepared, Recovered, Refusal, Resource, ResourceError};

/// The settings of the key-value resource.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KvConfig {
    /// How long a branch may wait for locks before it is refused as busy.
    #[serde(with = "humantime_serde")]
    pub lock_wait: Duration,
    /// How long a read waits for keys in doubt if the call has no deadline.
    #[serde(with = "humantime_serde")]
    pub read_wait: Duration,
    /// Maximum size of a scan's result, in bytes of keys and values.
    pub scan_bytes_max: usize,
}

impl Default for KvConfig {
    fn default() -> Self {
        Self {
            lock_wait: Duration::from_secs(1),
            read_wait: Duration::from_secs(10),
            scan_bytes_max: 256 << 20,
        }
    }
}

/// A key-value store that takes part in transactions.
///
/// The payload of a branch is an encoded `triumvir.v1.KvOperations`, and its results are a
/// `KvResults`. If the payload is a JSON document, as in requests over HTTP, so are the results.
/// The changes and locks of a branch are stored in the same commit as its vote, and are restored
/// after a restart before any request is served.
#[derive(Debug)]
pub struct KvResource {
    config: KvConfig,
    database: Database,
    kv: Arc<KvStore>,
}

impl KvResource {
    /// Creates the resource in `directory`. A directory can hold only one.
    #[must_use]
    pub fn new(directory: &DataFolder, config: KvConfig) -> Self {
        let database = directory.database().clone();
        let kv = Arc::new(KvStore::new(&database));
        Self {
            config,
            database,
            kv,
        }
    }

    /// The read service for this store. Pass it to [`Builder::serve`](crate::Builder::serve). It
    /// may outlive the resource and does not keep the directory open.
    #[must_use]
    pub fn service(
        &self,
    ) -> impl Service<
        http::Request<Body>,
        Response = http::Response<Body>,
        Error = Infallible,
        Future: Send,
    > + NamedService
    + Clone
    + Send
    + Sync
    + use<> {
        let reads = KvReads::new(self.config.clone(), self.kv.clone());
        WithErrorCodes::new(KeyValueServer::new(reads))
    }

    fn vote(&self, txn: TxnId, prepared: &triumvir_kv::Prepared, as_document: bool) -> Prepared {
        let intent = encode_intent(&prepared.intent);
        let write = Write::new(intent.len() + 64, move |write| {
            tables::put_intent(write, txn, &intent)
        });
        let (results, write) = (
            payload::results(&prepared.results, as_document),
            Some(write),
        );
        match prepared.vote() {
            Vote::Yes => Prepared::Yes { results, write },
            Vote::Read => Prepared::Read { results, write },
        }
    }
}

impl Resource for KvResource {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    fn kind(&self) -> ParticipantKind {
        ParticipantKind {
            name: "kv".into(),
            awaited: true,
            prepare: "".into(),
        }
    }

    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        let mut intents = tables::intents(&self.database).map_err(ResourceError::new)?;
        let mut state = self.kv.lock();
        for Recovered {
            branch,
            state: recovered,
        } in live
        {
            let txn = branch.txn;
            let intent: Intent = intents.remove(&txn).ok_or_else(|| {
                ResourceError::new(format!(
                    "{txn} is {recovered:?}, but its changes are missing"
                ))
            })?;
            state
                .engine
                .recover(txn, intent)
                .map_err(ResourceError::new)?;
        }
        if intents.is_empty() {
            return Ok(None);
        }
        // These branches have ended, but their data was not removed: READ votes released by the
        // horizon, and branches that were aborted without a vote.
        let over: Vec<_> = intents.into_keys().collect();
        Ok(Some(Write::new(over.len() * 32, move |write| {
            over.iter()
                .try_for_each(|txn| tables::remove_intent(write, *txn))
        })))
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let BranchId { txn, age } = branch;
        let as_document = is_document(&work);
        let operations = payload::operations(&work).map_err(|refusal| refused(&refusal))?;
        self.kv.load_for(txn, &operations).await?;
        let mut waiting = match self.kv.prepare(txn, Age(age), operations)? {
            PrepareStep::Prepared(prepared) => return Ok(self.vote(txn, &prepared, as_document)),
            PrepareStep::Waiting(waiting) => waiting,
        };
        let verdict = match timeout(self.config.lock_wait, &mut waiting).await {
            Ok(verdict) => verdict,
            Err(_) => {
                self.kv.expire(txn);
                // The branch was refused, or it got its locks at the last moment.
                waiting.await
            }
        };
        let stopped = |_| Refusal::new("unavailable", "the store is about to stop").retryable();
        verdict
            .map_err(stopped)?
            .map(|prepared| self.vote(txn, &prepared, as_document))
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        let Some((number, changes)) = self.kv.commit(txn) else {
            return Ok(Some(forget(txn)));
        };
        let kv = self.kv.clone();
        let (stored, size) = (changes.clone(), size(&changes));
        let write = Write::new(size, move |write| {
            tables::apply(write, &stored)?;
            tables::remove_intent(write, txn)
        });
        Ok(Some(
            write.on_durable(move || kv.store.on_durable(number, &changes)),
        ))
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.kv.end(txn, triumvir_kv::Engine::abort);
        Ok(Some(forget(txn)))
    }

    async fn cancel(&self, txn: TxnId) {
        self.kv.cancel(txn);
    }

    async fn release(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.kv.end(txn, triumvir_kv::Engine::release);
        Ok(Some(forget(txn)))
    }
}

fn forget(txn: TxnId) -> Write {
    Write::new(32, move |write| tables::remove_intent(write, txn))
}

fn size(changes: &Changes) -> usize {
    let entry = |(key, value): (&triumvir_kv::Key, Option<&triumvir_kv::Value>)| {
        key.as_bytes().len() + value.map_or(0, triumvir_kv::Value::size) + 64
    };
    changes.iter().map(entry).sum()
}

/// Converts a refusal of the engine to a vote.
fn refused(refusal: &triumvir_kv::Refusal) -> Refusal {
    Refusal {
        code: refusal.code().as_str().to_owned(),
        detail: refusal.to_string(),
        retryable: refusal.is_retryable(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::sync::Mutex;
    use std::thread::{self, ThreadId};

    use futures::FutureExt as _;
    use prost::Message as _;
    use triumvir_kv::{Key, Value};
    use triumvir_storage::{Limits, Options, Writer};
    use triumvir_wire::v1;

    use super::*;

    const KEYS: u64 = 400;

    /// A database file in memory that records which thread is the first to read each page. Later
    /// reads of the page find it in the operating system's cache.
    #[derive(Clone, Debug, Default)]
    struct WatchedFile {
        content: Arc<Mutex<Vec<u8>>>,
        readers: Arc<Mutex<HashMap<u64, ThreadId>>>,
    }

    impl redb::StorageBackend for WatchedFile {
        fn len(&self) -> Result<u64, redb::BackendError> {
            Ok(self.content.lock().unwrap().len() as u64)
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), redb::BackendError> {
            let mut readers = self.readers.lock().unwrap();
            readers.entry(offset).or_insert(thread::current().id());
            out.copy_from_slice(&self.content.lock().unwrap()[offset as usize..][..out.len()]);
            Ok(())
        }

        fn set_len(&self, len: u64) -> Result<(), redb::BackendError> {
            self.content.lock().unwrap().resize(len as usize, 0);
            Ok(())
        }

        fn sync_data(&self) -> Result<(), redb::BackendError> {
            Ok(())
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), redb::BackendError> {
            self.content.lock().unwrap()[offset as usize..][..data.len()].copy_from_slice(data);
            Ok(())
        }
    }

    fn key(number: u64) -> Key {
        Key::from(&*format!("key {number}"))
    }

    fn get(number: u64) -> Payload {
        let operation = v1::KvOperation {
            key: key(number).as_bytes().to_vec().into(),
            kind: Some(v1::kv_operation::Kind::Get(v1::KvGet {})),
        };
        let operations = v1::KvOperations {
            version: 1,
            operations: vec![operation],
        };
        operations.encode_to_vec().into()
    }

    fn branch(number: u128) -> BranchId {
        let txn = TxnId::from_u128(number);
        BranchId { txn, age: txn }
    }

    /// A store of four times the size of its cache.
    fn large_store(file: &WatchedFile) -> KvResource {
        let options = Options {
            cache_bytes: 1 << 20,
            ..Options::default()
        };
        let database = Database::open_on(file.clone(), &options).unwrap();
        let writer = Writer::start(&database, Limits::default());
        let value = Value::from(vec![1; 10_000]);
        let entry = |number| (key(number), Some(value.clone()));
        let changes: Changes = (0..KEYS).map(entry).collect();
        writer.submit_lazy(0, move |write| tables::apply(write, &changes));
        writer.shutdown();
        KvResource {
            config: KvConfig::default(),
            kv: Arc::new(KvStore::new(&database)),
            database,
        }
    }

    #[tokio::test]
    async fn the_disk_is_not_read_on_the_task_that_prepares() {
        let file = WatchedFile::default();
        let store = large_store(&file);
        file.readers.lock().unwrap().clear();
        for number in 0..KEYS {
            let prepared = store.prepare(branch(number.into()), get(number)).await;
            assert!(matches!(prepared, Ok(Prepared::Read { .. })));
        }
        let readers = file.readers.lock().unwrap().clone();
        assert!(readers.len() as u64 > KEYS / 2, "{} pages", readers.len());
        let here = thread::current().id();
        let blocked = readers.values().filter(|reader| **reader == here);
        assert_eq!(blocked.count(), 0);
        // The last key is in memory now, so the next read of it needs no other thread.
        let again = store.prepare(branch(KEYS.into()), get(KEYS - 1));
        assert!(again.now_or_never().is_some());
    }

    #[test]
    fn a_branch_can_be_cancelled_while_its_values_are_loaded() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().max_blocking_threads(1).build();
        runtime.unwrap().block_on(async {
            let store = large_store(&WatchedFile::default());
            // The only thread that can load values is busy until the branch is cancelled.
            let (release, released) = std::sync::mpsc::channel::<()>();
            let busy = triumvir_storage::spawn_blocking(move || released.recv());
            let branch = branch(1);
            let mut prepare = Box::pin(store.prepare(branch, get(1)));
            assert!((&mut prepare).now_or_never().is_none());
            store.cancel(branch.txn).await;
            release.send(()).unwrap();
            busy.await.unwrap().unwrap();
            assert_eq!(prepare.await.unwrap_err().code, "cancelled");
            assert!(store.kv.lock().engine.is_idle());
        });
    }
}
