//! The current snapshot on disk. It is written in chunks, so that log writes wait for one chunk at
//! most.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::{Mutex, oneshot};
use triumvir_storage::{
    Database, RaftSnapshots, SNAPSHOT_CHUNK_BYTES, StorageError, WeakDatabase, WriteBatch, Writer,
};

use crate::codec;
use crate::error::StartError;
use crate::log_store::write_failed;
use crate::types::{GROUP, Snapshot, SnapshotContents, SnapshotMeta};

/// Reads and replaces the current snapshot. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Snapshots {
    database: WeakDatabase,
    writer: Writer,
    /// Locked while a snapshot is written, so that chunks of two snapshots do not mix.
    current: Arc<Mutex<Current>>,
    /// Of the last snapshot that this process has saved.
    pub(crate) size_bytes: Arc<AtomicUsize>,
}

#[derive(Debug, Default)]
struct Current {
    meta: Option<SnapshotMeta>,
    generation: u64,
}

impl Snapshots {
    pub(crate) fn open(database: &Database, writer: Writer) -> Result<Self, StartError> {
        let mut current = Current::default();
        if let Some((generation, meta)) = RaftSnapshots::new(GROUP).current(database)? {
            current.generation = generation;
            current.meta = Some(decode_meta(meta)?.0);
        }
        let database = database.downgrade();
        Ok(Self {
            database,
            writer,
            current: Arc::new(Mutex::new(current)),
            size_bytes: Arc::default(),
        })
    }

    /// Saves the snapshot durably as the current one, unless the current one is at least as recent.
    pub(crate) async fn save(
        &self,
        meta: &SnapshotMeta,
        contents: &SnapshotContents,
    ) -> io::Result<()> {
        let mut current = self.current.lock().await;
        if current
            .meta
            .as_ref()
            .is_some_and(|have| have.last_log_id >= meta.last_log_id)
        {
            return Ok(());
        }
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
        self.force(encoded.len(), move |txn| {
            table.finish(txn, generation, size_bytes as u64, &encoded)
        })
        .await?;
        current.meta = Some(meta.clone());
        self.size_bytes.store(size_bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Reads the current snapshot.
    pub(crate) async fn load(&self) -> io::Result<Option<Snapshot>> {
        let database = self.database.clone();
        let read = move || -> Result<_, StorageError> {
            RaftSnapshots::new(GROUP).load(&database.upgrade()?)
        };
        let loaded = triumvir_storage::spawn_blocking(read)
            .await
            .map_err(io::Error::other)?;
        let Some((meta, state)) = loaded.map_err(io::Error::other)? else {
            return Ok(None);
        };
        let (meta, used) = decode_meta(meta).map_err(io::Error::other)?;
        let snapshot = SnapshotContents { state, used };
        Ok(Some(Snapshot { meta, snapshot }))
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
