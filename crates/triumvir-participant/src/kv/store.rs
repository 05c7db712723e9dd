//! The committed values: an overlay of recent commits in memory over the tables on disk.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use metrics::Gauge;
use parking_lot::{Mutex, MutexGuard};
use triumvir_kv::{Changes, Key, Operation, Operations, Storage, Value};
use triumvir_storage::{Database, ReadTransaction, StorageError, WeakDatabase};

use super::recent::RecentKeys;
use super::tables;

/// Size of a database page. A value read from the disk takes at least one page of the cache.
const PAGE_BYTES: usize = 4096;

/// Committed values.
///
/// A committed value is in the overlay from its commit until it is on stable storage. Readers look
/// into the overlay first and into the database afterwards. So they find a value in the database if
/// it leaves the overlay in between.
#[derive(Debug)]
pub(super) struct Store {
    database: WeakDatabase,
    overlay: Mutex<BTreeMap<Key, Pending>>,
    recent: Mutex<RecentKeys>,
    /// Number of keys in the overlay.
    depth: Gauge,
}

#[derive(Clone, Debug)]
struct Pending {
    value: Option<Value>,
    /// The number of the commit that wrote the value.
    commit: u64,
}

impl Store {
    pub(super) fn new(database: &Database) -> Self {
        // Half of the cache may hold other pages.
        let recent_max = database.cache_bytes() / PAGE_BYTES / 2;
        Self {
            database: database.downgrade(),
            overlay: Mutex::default(),
            recent: Mutex::new(RecentKeys::new(recent_max)),
            depth: metrics::gauge!("triumvir_kv_overlay_keys"),
        }
    }

    /// Makes the changes of commit number `commit` visible.
    pub(super) fn publish(&self, commit: u64, changes: &Changes) {
        let mut overlay = self.overlay();
        let mut recent = self.recent();
        for (key, value) in changes.iter() {
            recent.insert(key);
            overlay.insert(
                key.clone(),
                Pending {
                    value: value.cloned(),
                    commit,
                },
            );
        }
        self.depth.set(overlay.len() as f64);
    }

    /// Removes the changes of commit number `commit` from the overlay, because they are in the
    /// database now.
    pub(super) fn on_durable(&self, commit: u64, changes: &Changes) {
        let mut overlay = self.overlay();
        for (key, _) in changes.iter() {
            if overlay
                .get(key)
                .is_some_and(|pending| pending.commit == commit)
            {
                overlay.remove(key);
            }
        }
        self.depth.set(overlay.len() as f64);
    }

    /// A snapshot of the committed entries whose keys begin with `prefix`. It is consistent only if
    /// no commit is made visible during the call.
    pub(super) fn snapshot(&self, prefix: &[u8]) -> Result<Snapshot, StorageError> {
        let range = (Bound::Included(prefix), Bound::Unbounded);
        let pending = self
            .overlay()
            .range::<[u8], _>(range)
            .take_while(|(key, _)| key.as_bytes().starts_with(prefix))
            .map(|(key, pending)| (key.clone(), pending.value.clone()))
            .collect();
        let read = self.database.upgrade()?.read()?;
        let prefix = prefix.to_vec();
        Ok(Snapshot {
            prefix,
            pending,
            read,
        })
    }

    /// The committed values that `operations` may read, in one database transaction that starts
    /// with the first read. Valid only until another commit is made visible.
    pub(super) fn view(&self, operations: Operations) -> View<'_> {
        View {
            store: self,
            operations,
            snapshot: OnceCell::new(),
        }
    }

    /// The keys among `keys` whose values are perhaps only on the disk. Call [`Self::load`] for them
    /// on a thread that may wait for the disk.
    pub(super) fn cold<'a>(&self, keys: impl Iterator<Item = &'a Key>) -> Vec<Key> {
        let mut recent = self.recent();
        let cold: Vec<_> = keys.filter(|key| !recent.renew(key)).cloned().collect();
        let in_memory = || {
            self.database
                .upgrade()
                .is_ok_and(|database| database.fits_into_cache())
        };
        if !cold.is_empty() && in_memory() {
            cold.iter().for_each(|key| recent.insert(key));
            return Vec::new();
        }
        cold
    }

    /// Reads the values of `keys`, so that the next read finds them in memory: in the page cache,
    /// or at least in the cache of the operating system. Ignores errors, because the next read
    /// reports them.
    pub(super) fn load(&self, keys: &[Key]) {
        let _ = self.values(keys);
        let mut recent = self.recent();
        keys.iter().for_each(|key| recent.insert(key));
    }

    /// The committed values under `keys`, read in one database transaction. They are consistent
    /// only if no commit is made visible during the call.
    pub(super) fn values(&self, keys: &[Key]) -> Result<Vec<Option<Value>>, StorageError> {
        let snapshot = self.key_snapshot(keys.iter())?;
        keys.iter().map(|key| snapshot.value(key)).collect()
    }

    /// The overlay is read before the database transaction starts: a value that leaves the overlay
    /// in between is then in the database.
    fn key_snapshot<'a>(
        &self,
        keys: impl Iterator<Item = &'a Key>,
    ) -> Result<KeySnapshot, StorageError> {
        let overlay = self.overlay();
        let pending = |key: &Key| Some((key.clone(), overlay.get(key)?.value.clone()));
        let pending = keys.filter_map(pending).collect();
        drop(overlay);
        let read = self.database.upgrade()?.read()?;
        Ok(KeySnapshot { pending, read })
    }

    fn overlay(&self) -> MutexGuard<'_, BTreeMap<Key, Pending>> {
        self.overlay.lock()
    }

    fn recent(&self) -> MutexGuard<'_, RecentKeys> {
        self.recent.lock()
    }
}

/// A snapshot of some keys.
struct KeySnapshot {
    pending: BTreeMap<Key, Option<Value>>,
    read: ReadTransaction,
}

impl KeySnapshot {
    fn value(&self, key: &Key) -> Result<Option<Value>, StorageError> {
        match self.pending.get(key) {
            Some(value) => Ok(value.clone()),
            None => tables::value(&self.read, key),
        }
    }
}

/// The committed values under the keys of a branch.
pub(super) struct View<'a> {
    store: &'a Store,
    operations: Operations,
    snapshot: OnceCell<KeySnapshot>,
}

impl Storage for View<'_> {
    type Error = StorageError;

    /// `key` must belong to one of the operations.
    fn value(&self, key: &Key) -> Result<Option<Value>, StorageError> {
        if let Some(snapshot) = self.snapshot.get() {
            return snapshot.value(key);
        }
        let keys = self.operations.iter().map(Operation::key);
        let snapshot = self.store.key_snapshot(keys)?;
        self.snapshot.get_or_init(|| snapshot).value(key)
    }
}

/// A snapshot of the entries under a prefix. The entries on disk are not read yet. Read them soon,
/// because the snapshot keeps a database transaction open. Reading can block, so do not read them
/// on an async task.
pub(super) struct Snapshot {
    prefix: Vec<u8>,
    pending: BTreeMap<Key, Option<Value>>,
    read: ReadTransaction,
}

impl Snapshot {
    /// The entries in key order, or `None` if they exceed `bytes_max` bytes.
    pub(super) fn entries(
        self,
        bytes_max: usize,
    ) -> Result<Option<Vec<(Key, Value)>>, StorageError> {
        let Self {
            prefix,
            pending,
            read,
        } = self;
        let size = |key: &Key, value: &Value| key.as_bytes().len() + value.size();
        let mut bytes = 0;
        let mut entries = BTreeMap::new();
        tables::scan(&read, &prefix, |key, value| {
            bytes += size(&key, &value);
            entries.insert(key, value);
            if bytes > bytes_max {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        for (key, value) in pending {
            match value {
                Some(value) => {
                    bytes += size(&key, &value);
                    entries.insert(key, value);
                }
                None => {
                    entries.remove(&key);
                }
            }
        }
        Ok((bytes <= bytes_max).then(|| entries.into_iter().collect()))
    }
}

impl Storage for Store {
    type Error = StorageError;

    fn value(&self, key: &Key) -> Result<Option<Value>, StorageError> {
        if let Some(pending) = self.overlay().get(key) {
            return Ok(pending.value.clone());
        }
        tables::value(&self.database.upgrade()?.read()?, key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use triumvir_storage::{Limits, Options, Writer};

    fn changes(entries: &[(&str, Option<i64>)]) -> Changes {
        entries
            .iter()
            .map(|(key, value)| (Key::from(*key), value.map(Value::from)))
            .collect()
    }

    #[test]
    fn a_commit_stays_in_the_overlay_until_it_is_durable() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        let store = Store::new(&database);
        let writer = Writer::start(&database, Limits::default());
        let (one, two) = (
            changes(&[("a", Some(1)), ("b", Some(1))]),
            changes(&[("a", None)]),
        );
        let stored = one.clone();
        let (done, synced) = std::sync::mpsc::channel();
        writer.submit(
            0,
            move |write| tables::apply(write, &stored),
            move |result| done.send(result).unwrap(),
        );
        synced.recv().unwrap().unwrap();

        let key = Key::from("a");
        assert_eq!(store.value(&key).unwrap(), Some(Value::from(1)));
        store.publish(1, &one);
        store.publish(2, &two);
        let gets = Operations::new(vec![Operation::Get { key: key.clone() }]).unwrap();
        let view = store.view(gets);
        assert_eq!(view.value(&key).unwrap(), None);
        store.on_durable(1, &one);
        assert_eq!(store.value(&key).unwrap(), None);
        let both = [key.clone(), Key::from("b")];
        assert_eq!(store.values(&both).unwrap(), [None, Some(Value::from(1))]);
        let scan =
            |prefix: &[u8], bytes_max| store.snapshot(prefix).unwrap().entries(bytes_max).unwrap();
        let b = vec![(Key::from("b"), Value::from(1))];
        assert_eq!(scan(b"", 100), Some(b));
        assert_eq!(scan(b"", 5), None);
        assert_eq!(scan(b"a", 100), Some(Vec::new()));
        // In this test the change leaves the overlay without being stored. The older view still
        // returns it.
        store.on_durable(2, &two);
        assert_eq!(view.value(&key).unwrap(), None);
        assert_eq!(store.value(&key).unwrap(), Some(Value::from(1)));
    }
}
