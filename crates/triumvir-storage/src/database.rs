//! Opens a data folder: the redb file, its logs, the lock, and the format version.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{
    DatabaseError, Key, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable as _,
    StorageBackend, TableDefinition, TableError, Value, WriteTransaction,
};

use self::background::Background;
use self::forcing::Backlog;
use crate::changes::ChangeLog;
use crate::error::{OpenError, StorageError};
use crate::folder::OpenDirectory;
use crate::remote::Remote;
use crate::steps::Steps;
use crate::write_ahead::{CheckpointMode, WalBackend};
use crate::{blocking, folder};

/// Version of the format of all stored data. Increase it with every change that an older release
/// would misread.
const FORMAT_VERSION: u32 = 4;
/// The version while the log of changes has something that the database file and its write-ahead log do not have. When the
/// process stops, the folder gets [`FORMAT_VERSION`] again, and earlier releases can read it.
const FORMAT_WITH_CHANGES: u32 = 5;

/// Converts a data folder from one format version to the next.
type Migration = fn(&WriteTransaction) -> Result<(), StorageError>;

/// All migrations, each with the format version from which it starts. There are none yet, because
/// versions before 4 were never released.
const MIGRATIONS: &[(u32, Migration)] = &[];

const FORMAT: TableDefinition<'_, &str, u32> = TableDefinition::new("format");
const FORMAT_KEY: &str = "version";

/// Name of the database file in the data folder.
const FILE_NAME: &str = "triumvir.redb";
/// Names of the two files of the write-ahead log.
const LOG_NAMES: [&str; 2] = ["triumvir.wal-0", "triumvir.wal-1"];
/// Name of the log of changes.
const CHANGES_NAME: &str = "triumvir.changes";
/// Sizes of the two parts of the log of changes. When one is nearly full, the database is forced.
/// Only the first size is fixed by the format.
const CHANGES_BYTES: [u64; 2] = [512 << 10, 7680 << 10];

/// Options for opening a database.
#[derive(Debug, Clone)]
pub struct Options {
    /// Size of the page cache.
    pub cache_bytes: usize,
    /// Size of each of the two files of the write-ahead log. When one is full, its pages are
    /// copied to the database file. Until then they are in memory, too.
    pub log_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cache_bytes: 64 << 20,
            log_bytes: 32 << 20,
        }
    }
}

/// An open data folder. Clones share it; dropping the last one closes the files.
#[derive(Debug, Clone)]
pub struct Database {
    inner: Arc<Inner>,
}

/// A handle that does not keep the files open, for readers that may outlive every [`Database`]
/// handle.
#[derive(Debug, Clone)]
pub struct WeakDatabase {
    inner: Weak<Inner>,
}

#[derive(Debug)]
struct Inner {
    database: redb::Database,
    path: PathBuf,
    cache_bytes: usize,
    /// `None` if every force writes to the database itself.
    changes: Mutex<Option<ChangeLog>>,
    /// Set together with `changes`.
    background: Option<Background>,
    backlog: Mutex<Backlog>,
    /// The tables that the writer has opened, each with its [kind](crate::rows::kind).
    tables: Mutex<BTreeMap<String, u8>>,
    /// Set if a simulation writes instead of a thread.
    steps: OnceLock<Steps>,
    /// Set if the database is only in memory.
    remote: OnceLock<Arc<dyn Remote>>,
    /// The lock on the data folder. This field must be dropped after `database`: as soon as the
    /// lock is free, another process may write to the files, so redb must have closed them before.
    directory: Option<OpenDirectory>,
}

impl Database {
    /// Opens the database in `folder`, and creates both if they are missing. Verifies the checksum
    /// of every page, so a damaged file is refused here.
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. For each variant the operator has to do something different.
    pub fn open(folder: &Path, options: &Options) -> Result<Self, OpenError> {
        folder::create(folder).map_err(|source| folder_error(folder, source))?;
        let path = folder.join(FILE_NAME);
        let [log, other] = LOG_NAMES.map(|name| folder.join(name));
        let (first, second) = (open_file(&log)?, open_file(&other)?);
        let lock = first.try_clone().map_err(|error| io_error(&log, error))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => OpenError::Locked { path: path.clone() },
            TryLockError::Error(source) => io_error(&log, source),
        })?;
        let main = FileBackend::new(open_file(&path)?);
        let changes = folder.join(CHANGES_NAME);
        let file = open_file(&changes)?;
        let directory = OpenDirectory::new(lock, &[&path, &changes, &log, &other])
            .map_err(|error| io_error(folder, error))?;
        let changes = FileBackend::new(file);
        // The directory entries must be durable before the first write is reported as durable.
        File::open(folder)
            .and_then(|folder| folder.sync_all())
            .map_err(|error| io_error(folder, error))?;
        let logs = [first, second].map(FileBackend::new);
        let salt = RandomState::new().hash_one(path.as_os_str());
        let backend = WalBackend::open(
            main,
            logs,
            options.log_bytes,
            salt,
            CheckpointMode::Background,
        )
        .map_err(|error| io_error(&path, error))?
        .for_redb();
        let changes = ChangeLog::new(changes, CHANGES_BYTES, salt);
        let background = Background::new(backend.clone(), CheckpointMode::Background);
        Self::create(
            backend,
            Some((changes, background)),
            Some(directory),
            &path,
            options,
        )
    }

    /// Copies the data folder `from`, whose process must have stopped, into `to`, and opens the copy. Opening a folder
    /// changes it, so this is how to look into a folder that must stay as it is.
    ///
    /// # Errors
    ///
    /// As for [`Database::open`], also if `from` is not a data folder.
    pub fn open_copy(from: &Path, to: &Path, options: &Options) -> Result<Self, OpenError> {
        let first = from.join(LOG_NAMES[0]);
        let lock = File::open(&first).map_err(|error| io_error(&first, error))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => OpenError::Locked { path: from.into() },
            TryLockError::Error(source) => io_error(&first, source),
        })?;
        folder::create(to).map_err(|source| folder_error(to, source))?;
        for name in [FILE_NAME, CHANGES_NAME].iter().chain(&LOG_NAMES) {
            let path = from.join(name);
            match fs::copy(&path, to.join(name)) {
                // An earlier release has written the folder.
                Err(error) if error.kind() == io::ErrorKind::NotFound && *name == CHANGES_NAME => {}
                copied => drop(copied.map_err(|error| io_error(&path, error))?),
            }
        }
        Self::open(to, options)
    }

    /// Opens a database on `backend`, without a write-ahead log. Creates it if the backend is
    /// empty. For tests that inject faults below the database.
    ///
    /// # Errors
    ///
    /// As for [`Database::open`].
    pub fn open_on(backend: impl StorageBackend, options: &Options) -> Result<Self, OpenError> {
        Self::create(backend, None, None, Path::new("backend"), options)
    }

    /// Like [`Database::open_on`], with a write-ahead log in the two backends `logs`, and a log of changes in the
    /// backend `changes`, whose first part has `changes_bytes`.
    ///
    /// # Errors
    ///
    /// As for [`Database::open`].
    pub fn open_with_logs_on<B: StorageBackend>(
        main: B,
        logs: [B; 2],
        changes: B,
        changes_bytes: u64,
        options: &Options,
    ) -> Result<Self, OpenError> {
        let path = PathBuf::from("backend");
        let backend = WalBackend::open(main, logs, options.log_bytes, 0, CheckpointMode::Inline)
            .map_err(|error| io_error(&path, error))?
            .for_redb();
        let changes = ChangeLog::new(changes, [changes_bytes, 2 * changes_bytes], 0);
        let background = Background::new(backend.clone(), CheckpointMode::Inline);
        Self::create(backend, Some((changes, background)), None, &path, options)
    }

    /// Opens or creates the database on `backend`.
    fn create(
        backend: impl StorageBackend,
        changes: Option<(ChangeLog, Background)>,
        directory: Option<OpenDirectory>,
        path: &Path,
        options: &Options,
    ) -> Result<Self, OpenError> {
        let (mut changes, background) = changes.unzip();
        let read_error = |error| io_error(path, error);
        if let Some(changes) = &changes
            && !changes.is_new().map_err(read_error)?
            && backend.len().map_err(|error| read_error(error.into()))? == 0
        {
            return Err(OpenError::Corrupted {
                path: path.to_owned(),
                reason: "it is empty, and its log of changes is not".to_owned(),
            });
        }
        let database = redb::Database::builder()
            .set_cache_size(options.cache_bytes)
            .set_check_integrity_on_open(directory.is_some())
            .create_with_backend(backend)
            .map_err(|error| open_error(path, error))?;
        let storage_error = |source| OpenError::Storage {
            path: path.to_owned(),
            source,
        };
        if let Some(changes) = &mut changes {
            changes.load(&database).map_err(storage_error)?;
        }
        let this = Self {
            inner: Arc::new(Inner {
                database,
                changes: Mutex::new(changes),
                background,
                backlog: Mutex::default(),
                tables: Mutex::default(),
                path: path.to_owned(),
                cache_bytes: options.cache_bytes,
                steps: OnceLock::new(),
                remote: OnceLock::new(),
                directory,
            }),
        };
        let found = this.format_version().map_err(storage_error)?;
        let found = this.recover_changes(found).map_err(|error| match error {
            StorageError::Corrupted(reason) => OpenError::Corrupted {
                path: path.to_owned(),
                reason,
            },
            other => storage_error(other),
        })?;
        let migrated = this.migrate(found, MIGRATIONS, FORMAT_VERSION);
        let known = migrated.map_err(storage_error)?;
        if !known {
            let path = path.to_owned();
            return Err(OpenError::UnknownFormat {
                path,
                found,
                known: FORMAT_VERSION,
            });
        }
        Ok(this)
    }

    /// Reads the format version. Writes the current one into a new database.
    fn format_version(&self) -> Result<u32, StorageError> {
        if let Some(table) = existing(&self.read()?, FORMAT)? {
            let version = table.get(FORMAT_KEY)?.map(|version| version.value());
            return version.ok_or_else(|| StorageError::Corrupted("no format version".to_owned()));
        }
        let txn = self.begin_write()?;
        txn.open_table(FORMAT)?.insert(FORMAT_KEY, FORMAT_VERSION)?;
        #[cfg(feature = "failpoints")]
        crate::failpoint::reach("storage::before-format")?;
        txn.commit()?;
        Ok(FORMAT_VERSION)
    }

    /// Converts the data from format version `found` to version `wanted`, in one commit. If `steps`
    /// do not lead from `found` to `wanted`, changes nothing and returns false.
    fn migrate(
        &self,
        found: u32,
        steps: &[(u32, Migration)],
        wanted: u32,
    ) -> Result<bool, StorageError> {
        let known: Option<Vec<_>> = (found..wanted)
            .map(|from| steps.iter().find(|(of, _)| *of == from))
            .collect();
        let Some(known) = known.filter(|_| found <= wanted) else {
            return Ok(false);
        };
        if !known.is_empty() {
            let txn = self.begin_write()?;
            for (_, migration) in known {
                migration(&txn)?;
            }
            txn.open_table(FORMAT)?.insert(FORMAT_KEY, wanted)?;
            txn.commit()?;
            tracing::info!(
                found,
                wanted,
                "migrated the data directory to a newer format"
            );
        }
        Ok(true)
    }

    /// Starts a read transaction on the last committed state. Drop it soon: as long as it exists,
    /// redb cannot reuse the pages of that state.
    ///
    /// # Errors
    ///
    /// When an earlier operation of the database has failed.
    pub fn read(&self) -> Result<ReadTransaction, StorageError> {
        self.catch_up_for_reader()?;
        Ok(self.inner.database.begin_read()?)
    }

    /// Like [`Database::read`], but it sees only what an earlier `read` has seen for certain. It never waits for the writer.
    #[doc(hidden)]
    pub fn read_again(&self) -> Result<ReadTransaction, StorageError> {
        Ok(self.inner.database.begin_read()?)
    }

    /// Starts a write transaction; blocks while another one is open. Only the
    /// [`Writer`](crate::Writer) and start-up code that runs before it may call this.
    pub(crate) fn begin_write(&self) -> Result<WriteTransaction, StorageError> {
        self.end_background()?;
        self.catch_up(&mut self.backlog())?;
        Ok(self.inner.database.begin_write()?)
    }

    /// Fails if the files are no longer in the data directory.
    pub(crate) fn check_directory(&self) -> Result<(), StorageError> {
        let directory = self.inner.directory.as_ref();
        directory.map_or(Ok(()), OpenDirectory::check)
    }

    /// Lets the caller write instead of a thread. Call this before the writer starts.
    #[must_use]
    pub fn in_steps(&self) -> Steps {
        blocking::simulate();
        self.inner.steps.get_or_init(Steps::default).clone()
    }

    pub(crate) fn steps(&self) -> Option<&Steps> {
        self.inner.steps.get()
    }

    /// Size of the page cache.
    #[must_use]
    pub fn cache_bytes(&self) -> usize {
        self.inner.cache_bytes
    }

    /// Whether the page cache has room for the whole database file. Then reads hardly ever wait for
    /// the disk.
    #[must_use]
    pub fn fits_into_cache(&self) -> bool {
        fs::metadata(&self.inner.path).is_ok_and(|file| file.len() <= self.inner.cache_bytes as u64)
    }

    /// A handle that does not keep the file open.
    #[must_use]
    pub fn downgrade(&self) -> WeakDatabase {
        WeakDatabase {
            inner: Arc::downgrade(&self.inner),
        }
    }
}

impl WeakDatabase {
    /// The database, if it is still open.
    ///
    /// # Errors
    ///
    /// [`StorageError::Closed`] once every [`Database`] handle is dropped.
    pub fn upgrade(&self) -> Result<Database, StorageError> {
        let inner = self.inner.upgrade().ok_or(StorageError::Closed)?;
        Ok(Database { inner })
    }
}

/// The table as `read` sees it, or `None` if nothing was ever written to it.
///
/// # Errors
///
/// When the database fails, or the table has other types.
pub fn existing<K: Key, V: Value>(
    read: &ReadTransaction,
    table: TableDefinition<'_, K, V>,
) -> Result<Option<ReadOnlyTable<K, V>>, StorageError> {
    match read.open_table(table) {
        Ok(table) => Ok(Some(table)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn open_file(path: &Path) -> Result<File, OpenError> {
    let mut how = OpenOptions::new();
    let opened = how
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path);
    opened.map_err(|error| io_error(path, error))
}

fn folder_error(path: &Path, source: io::Error) -> OpenError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::PermissionDenied => OpenError::Permission { path, source },
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => OpenError::Io { path, source },
        _ => OpenError::Folder { path, source },
    }
}

fn open_error(path: &Path, error: DatabaseError) -> OpenError {
    let path = path.to_owned();
    match error {
        DatabaseError::DatabaseAlreadyOpen | DatabaseError::LockProtocolMismatch => {
            OpenError::Locked { path }
        }
        DatabaseError::Storage(redb::StorageError::Corrupted(reason)) => {
            OpenError::Corrupted { path, reason }
        }
        DatabaseError::Storage(redb::StorageError::Io(source)) => io_error(&path, source),
        other => OpenError::Corrupted {
            path,
            reason: other.to_string(),
        },
    }
}

fn io_error(path: &Path, source: io::Error) -> OpenError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::PermissionDenied => OpenError::Permission { path, source },
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => OpenError::Corrupted {
            path,
            reason: source.to_string(),
        },
        _ => OpenError::Io { path, source },
    }
}

mod background;
mod forcing;
mod in_memory;
#[cfg(test)]
mod tests;
