//! The tables of a Raft snapshot: its metadata, and its data in chunks. Each chunk has its own
//! commit, so that log entries can be forced between them.
//!
//! A snapshot is written chunk by chunk under a new generation number, and becomes current when its
//! metadata is written. After a crash in between, the chunks of the unfinished snapshot remain
//! until the next snapshot is finished. The next snapshot may use the same generation.

use bytes::{Bytes, BytesMut};
use redb::{ReadTransaction, ReadableTable as _, TableDefinition};

use crate::batch::WriteBatch;
use crate::database::{Database, existing};
use crate::error::StorageError;

const METAS: TableDefinition<'_, u32, (u64, u64, &[u8])> =
    TableDefinition::new("raft_snapshot_meta");
const CHUNKS: TableDefinition<'_, (u32, u64, u64), &[u8]> =
    TableDefinition::new("raft_snapshot_chunk");

/// Size of a chunk: small enough that log writes do not wait long while a chunk is written, and
/// large enough that a snapshot needs few commits. With its key it fits into a page of 1 MiB: redb rounds the size of a
/// page up to a power of two.
pub const SNAPSHOT_CHUNK_BYTES: usize = (1 << 20) - 256;

/// The current snapshot of one Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftSnapshots {
    group: u32,
}

impl RaftSnapshots {
    /// The snapshots of `group`.
    #[must_use]
    pub fn new(group: u32) -> Self {
        Self { group }
    }

    /// Generation and metadata of the current snapshot.
    ///
    /// # Errors
    ///
    /// When reading fails.
    pub fn current(&self, database: &Database) -> Result<Option<(u64, Bytes)>, StorageError> {
        let Some(table) = existing(&database.read()?, METAS)? else {
            return Ok(None);
        };
        let value = table.get(self.group)?;
        Ok(value.map(|value| {
            let (generation, _, meta) = value.value();
            (generation, Bytes::copy_from_slice(meta))
        }))
    }

    /// Metadata and data of the current snapshot.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupted`] if the data has the wrong length; or a read error.
    pub fn load(&self, database: &Database) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.load_from(&database.read()?)
    }

    /// The same, as `read` sees it.
    #[doc(hidden)]
    pub fn load_from(
        &self,
        read: &ReadTransaction,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        let Some(metas) = existing(read, METAS)? else {
            return Ok(None);
        };
        let Some(row) = metas.get(self.group)? else {
            return Ok(None);
        };
        let (generation, size_bytes, meta) = row.value();
        let mut data = BytesMut::with_capacity(size_bytes.min(1 << 30) as usize);
        if size_bytes > 0 {
            let chunks = read.open_table(CHUNKS)?;
            let (first, last) = (0, u64::MAX);
            let range = (self.group, generation, first)..=(self.group, generation, last);
            for chunk in chunks.range(range)? {
                data.extend_from_slice(chunk?.1.value());
            }
        }
        if data.len() as u64 != size_bytes {
            let reason = format!(
                "the snapshot should have {size_bytes} bytes, but has {}",
                data.len()
            );
            return Err(StorageError::Corrupted(reason));
        }
        Ok(Some((Bytes::copy_from_slice(meta), data.freeze())))
    }

    /// Writes one chunk of a snapshot that is not current yet. Numbers start at 0; every chunk
    /// except the last is [`SNAPSHOT_CHUNK_BYTES`] long.
    ///
    /// # Errors
    ///
    /// When the write fails.
    pub fn put_chunk(
        &self,
        write: &mut WriteBatch<'_>,
        generation: u64,
        number: u64,
        chunk: &[u8],
    ) -> Result<(), StorageError> {
        write.insert(CHUNKS, (self.group, generation, number), chunk)
    }

    /// Makes `generation` the current snapshot. All its chunks must have been written. Deletes all
    /// other chunks, including leftovers of an interrupted save under the same generation.
    ///
    /// # Errors
    ///
    /// When the write fails.
    pub fn finish(
        &self,
        write: &mut WriteBatch<'_>,
        generation: u64,
        size_bytes: u64,
        meta: &[u8],
    ) -> Result<(), StorageError> {
        write.insert(METAS, self.group, (generation, size_bytes, meta))?;
        let mut chunks = write.open_table(CHUNKS)?;
        let all = (self.group, 0, 0)..=(self.group, u64::MAX, u64::MAX);
        let count = size_bytes.div_ceil(SNAPSHOT_CHUNK_BYTES as u64);
        chunks.retain_in(all, |(_, of, number), _| of == generation && number < count)?;
        Ok(())
    }
}
