//! The shelf: rows beside the snapshot, for the part of the state that is too large to be written anew each time.
//!
//! The state is the snapshot together with the shelf. Its owner may change a row only after a snapshot that does not depend on
//! that row is durable. So the changes need not be atomic.

use std::io;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use futures::Stream;
use triumvir_storage::{ReadTransaction, ShelfTable, StorageError, WeakDatabase};

use crate::snapshots::Staged;

/// How many rows are read at once for another replica or a backup.
const PAGE: usize = 16;
/// Pages are packed until they have this size.
const PACK_BYTES: usize = 512 << 10;

/// A key and its value.
pub type Row = (Bytes, Bytes);
/// A key and its new value, if it keeps one.
pub type Change = (Bytes, Option<Bytes>);

/// Reads the rows.
#[derive(Debug, Clone)]
pub struct Shelf(Place);

#[derive(Debug, Clone)]
enum Place {
    Disk(WeakDatabase, ShelfTable),
    /// In the order of their keys.
    Memory(Arc<[Row]>),
}

impl Default for Shelf {
    fn default() -> Self {
        Self(Place::Memory([].into()))
    }
}

impl Shelf {
    pub(crate) fn on_disk(database: WeakDatabase, table: ShelfTable) -> Self {
        Self(Place::Disk(database, table))
    }

    /// The rows of a backup.
    pub(crate) fn of_packed(packed: Bytes) -> io::Result<Self> {
        let rows = unpack(packed).collect::<io::Result<_>>()?;
        Ok(Self(Place::Memory(rows)))
    }

    /// The first `count` rows whose keys are `first` or above.
    ///
    /// # Errors
    ///
    /// The database has failed, or is closed.
    pub fn page(&self, first: &[u8], count: usize) -> Result<Vec<Row>, StorageError> {
        match &self.0 {
            Place::Disk(database, table) => {
                table.page(&database.upgrade()?.read_again()?, first, count)
            }
            Place::Memory(rows) => {
                let rest = &rows[rows.partition_point(|(key, _)| **key < *first)..];
                Ok(rest.iter().take(count).cloned().collect())
            }
        }
    }
}

/// The rows that belong to a snapshot.
#[derive(Debug, Clone, Default)]
pub(crate) enum Rows {
    #[default]
    None,
    /// Those of this replica, as they were when the snapshot was read.
    Own(Arc<ReadTransaction>, ShelfTable),
    /// Those from another replica. They are on disk already, and are not read through this value.
    Staged(Arc<Staged>),
}

impl Rows {
    pub(crate) fn count(&self) -> io::Result<u64> {
        match self {
            Self::Own(read, table) => table.count(read).map_err(io::Error::other),
            Self::None | Self::Staged(_) => Ok(0),
        }
    }

    /// All packs. Each is read on another thread when it is wanted.
    pub(crate) fn packs(self) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        futures::stream::try_unfold((self, Done::default()), |(rows, mut done)| async {
            let read = move || (rows.next_pack(&mut done), (rows, done));
            let read = triumvir_storage::spawn_blocking(read).await;
            let (pack, rest) = read.map_err(io::Error::other)?;
            Ok(pack?.map(|pack| (pack, rest)))
        })
    }

    /// The next pack after `done`, which begins as the default. `None` at the end.
    pub(crate) fn next_pack(&self, done: &mut Done) -> io::Result<Option<Bytes>> {
        let Self::Own(read, table) = self else {
            return Ok(None);
        };
        let mut pack = Vec::new();
        while pack.len() < PACK_BYTES {
            let page = table
                .page(read, &done.key, PAGE)
                .map_err(io::Error::other)?;
            if page.is_empty() {
                break;
            }
            for (key, value) in page {
                if pack.len() < PACK_BYTES {
                    pack.put_u32(key.len() as u32);
                    pack.put_u32(value.len() as u32);
                    pack.put_slice(&key);
                    pack.put_slice(&value);
                    done.key = [&key[..], &[0]].concat();
                }
            }
        }
        Ok((!pack.is_empty()).then(|| pack.into()))
    }

    /// All in one pack.
    pub(crate) fn pack(&self) -> io::Result<Bytes> {
        let (mut all, mut done) = (Vec::new(), Done::default());
        while let Some(pack) = self.next_pack(&mut done)? {
            all.put_slice(&pack);
        }
        Ok(all.into())
    }
}

/// How far the rows are packed.
#[derive(Default)]
pub(crate) struct Done {
    key: Vec<u8>,
}

pub(crate) fn unpack(mut pack: Bytes) -> impl Iterator<Item = io::Result<Row>> {
    std::iter::from_fn(move || {
        pack.has_remaining().then(|| {
            let lengths = pack.try_get_u32().ok().zip(pack.try_get_u32().ok());
            let lengths = lengths.map(|(key, value)| (key as usize, value as usize));
            let Some((key, value)) = lengths.filter(|(key, value)| key + value <= pack.len())
            else {
                pack.clear();
                return Err(io::Error::other("a row of the shelf is cut off"));
            };
            Ok((pack.split_to(key), pack.split_to(value)))
        })
    })
}
