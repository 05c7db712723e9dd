//! The current snapshot on disk. It is written in chunks, so that log writes wait for one chunk at
//! most.

mod staged;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::{Mutex, oneshot, watch};
use triumvir_storage::{
    Database, RaftSnapshots, ReadTransaction, SNAPSHOT_CHUNK_BYTES, ShelfTable, StorageError,
    WeakDatabase, WriteBatch, Writer,
};

pub(crate) use self::staged::Staged;
use crate::codec;
use crate::error::StartError;
use crate::log_store::write_failed;
use crate::shelf::{Change, Rows, Shelf};
use crate::types::{GROUP, Snapshot, SnapshotContents, SnapshotMeta};

/// So many rows of the shelf, or so many bytes, are written at once. Writes of the log wait for one such batch at most.
const BATCH_ROWS: usize = 512;
const BATCH_BYTES: usize = 128 << 10;

/// Reads and replaces the current snapshot. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Snapshots {
    database: WeakDatabase,
    writer: Writer,
    /// Locked while a snapshot is written, so that chunks of two snapshots do not mix.
    current: Arc<Mutex<Current>>,
    /// Locked by the [`Staged`].
    staging: Arc<Mutex<()>>,
    /// It changes whenever somebody asks for that lock.
    asked: watch::Sender<()>,
    /// Of the last snapshot that this process has saved.
    pub(crate) size_bytes: Arc<AtomicUsize>,
    /// That of the snapshot with which this process has started.
    pub(crate) first_shelf: Shelf,
}

#[derive(Debug, Default)]
struct Current {
    meta: Option<SnapshotMeta>,
    generation: u64,
    shelf: ShelfTable,
}

impl Current {
    fn is_older_than(&self, meta: &SnapshotMeta) -> bool {
        let have = self.meta.as_ref();
        have.is_none_or(|have| have.last_log_id < meta.last_log_id)
    }
}

impl Snapshots {
    pub(crate) fn open(database: &Database, writer: Writer) -> Result<Self, StartError> {
        let mut current = Current::default();
        if let Some((generation, meta)) = RaftSnapshots::new(GROUP).current(database)? {
            current.generation = generation;
            current.meta = Some(decode_meta(meta)?.0);
        }
        current.shelf = ShelfTable::current(&database.read()?)?;
        let database = database.downgrade();
        Ok(Self {
            first_shelf: Shelf::on_disk(database.clone(), current.shelf),
            database,
            writer,
            current: Arc::new(Mutex::new(current)),
            staging: Arc::default(),
            asked: watch::Sender::new(()),
            size_bytes: Arc::default(),
        })
    }

    /// Saves a snapshot of this replica durably as the current one, and then changes the shelf. Returns false, and does
    /// nothing, if the current one is at least as recent.
    pub(crate) async fn save(
        &self,
        meta: &SnapshotMeta,
        contents: &SnapshotContents,
        changes: Vec<Change>,
    ) -> io::Result<bool> {
        let mut current = self.current.lock().await;
        if !current.is_older_than(meta) {
            return Ok(false);
        }
        let shelf = current.shelf;
        self.write(&mut current, meta, contents, shelf).await?;
        self.change(shelf, changes.into_iter()).await?;
        Ok(true)
    }

    async fn clear(&self, shelf: ShelfTable) -> io::Result<()> {
        loop {
            let rows = self.read(move |read| shelf.keys(&read, BATCH_ROWS)).await?;
            if rows.is_empty() {
                return Ok(());
            }
            let gone = rows.into_iter().map(|key| (key, None));
            self.change(shelf, gone).await?;
        }
    }

    /// When this returns, a [`Shelf`] sees the changes.
    async fn change(
        &self,
        shelf: ShelfTable,
        changes: impl Iterator<Item = Change>,
    ) -> io::Result<()> {
        let mut changes = changes.peekable();
        while changes.peek().is_some() {
            let (mut batch, mut size_bytes) = (Vec::new(), 0);
            while let Some((key, value)) =
                changes.next_if(|_| batch.len() < BATCH_ROWS && size_bytes < BATCH_BYTES)
            {
                size_bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                batch.push((key, value));
            }
            self.force(size_bytes, move |write| {
                let mut all = batch.iter();
                all.try_for_each(|(key, value)| shelf.put(write, key, value.as_deref()))
            })
            .await?;
            if changes.peek().is_none() {
                self.read(|_| Ok(())).await?;
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        current: &mut Current,
        meta: &SnapshotMeta,
        contents: &SnapshotContents,
        shelf: ShelfTable,
    ) -> io::Result<()> {
        let table = RaftSnapshots::new(GROUP);
        let generation = current.generation + 1;
        // This process does not use the generation again, even if saving fails halfway.
        current.generation = generation;
        let data = &contents.state;
        let size_bytes = data.len();
        for (number, start) in (0..).zip((0..size_bytes).step_by(SNAPSHOT_CHUNK_BYTES)) {
            let chunk = data.slice(start..size_bytes.min(start + SNAPSHOT_CHUNK_BYTES));
            let size_bytes = chunk.len();
            self.force(size_bytes, move |txn| {
                table.put_chunk(txn, generation, number, &chunk)
            })
            .await?;
        }
        let encoded = codec::to_store(&codec::snapshot_meta(meta, &contents.used));
        let is_new = shelf != current.shelf;
        self.force(encoded.len(), move |txn| {
            if is_new {
                shelf.make_current(txn)?;
            }
            table.finish(txn, generation, size_bytes as u64, &encoded)
        })
        .await?;
        (current.meta, current.shelf) = (Some(meta.clone()), shelf);
        self.size_bytes.store(size_bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Reads the current snapshot.
    pub(crate) async fn load(&self) -> io::Result<Option<Snapshot>> {
        let loaded = self.read(|read| {
            let (snapshot, shelf) = (
                RaftSnapshots::new(GROUP).load_from(&read)?,
                ShelfTable::current(&read)?,
            );
            let rows = match shelf.count(&read)? {
                0 => Rows::default(),
                _ => Rows::Own(Arc::new(read), shelf),
            };
            Ok(snapshot.map(|snapshot| (snapshot, rows)))
        });
        let Some(((meta, state), rows)) = loaded.await? else {
            return Ok(None);
        };
        let (meta, used) = decode_meta(meta).map_err(io::Error::other)?;
        let snapshot = SnapshotContents { state, used, rows };
        Ok(Some(Snapshot { meta, snapshot }))
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(ReadTransaction) -> Result<T, StorageError> + Send + 'static,
    ) -> io::Result<T> {
        let database = self.database.clone();
        let read = triumvir_storage::spawn_blocking(move || read(database.upgrade()?.read()?));
        read.await
            .map_err(io::Error::other)?
            .map_err(io::Error::other)
    }

    async fn force(
        &self,
        size_bytes: usize,
        write: impl FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send + 'static,
    ) -> io::Result<()> {
        let (sender, durable) = oneshot::channel();
        self.writer
            .submit(size_bytes, write, move |result| drop(sender.send(result)));
        durable
            .await
            .map_err(io::Error::other)?
            .map_err(write_failed)
    }
}

fn decode_meta(meta: Bytes) -> Result<(SnapshotMeta, BTreeSet<u64>), codec::DecodeError> {
    codec::snapshot_meta_from(codec::stored("snapshot meta", meta)?)
}
