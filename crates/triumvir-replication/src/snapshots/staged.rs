//! Replaces the shelf by the rows of another replica's snapshot. They are first written into the table that is not in use.

use std::io;

use bytes::Bytes;
use tokio::sync::{OwnedMutexGuard, oneshot, watch};
use triumvir_storage::ShelfTable;

use super::Snapshots;
use crate::log_store::write_failed;
use crate::shelf::{Done, Shelf, unpack};
use crate::types::{SnapshotContents, SnapshotMeta};

impl Snapshots {
    /// Empties the table that is not the shelf, for the rows of another snapshot. Waits until nobody else uses it.
    pub(crate) async fn stage(&self) -> io::Result<Staged> {
        self.asked.send_replace(());
        let staged = Staged {
            asked: self.asked.subscribe(),
            _turn: self.staging.clone().lock_owned().await,
            snapshots: self.clone(),
        };
        // A transfer that was cancelled may have left a write with the writer.
        let (sender, written) = oneshot::channel();
        self.writer.barrier(move |result| drop(sender.send(result)));
        written
            .await
            .map_err(io::Error::other)?
            .map_err(write_failed)?;
        staged.clear().await?;
        Ok(staged)
    }
}

/// The right to write the table that is not the shelf. Only its holder can make that table the shelf.
#[derive(Debug)]
pub(crate) struct Staged {
    snapshots: Snapshots,
    asked: watch::Receiver<()>,
    _turn: OwnedMutexGuard<()>,
}

impl Staged {
    /// Returns when a later snapshot waits for this right.
    pub(crate) async fn superseded(&self) {
        // `snapshots` keeps the channel open.
        let _ = self.asked.clone().changed().await;
    }

    async fn table(&self) -> ShelfTable {
        self.snapshots.current.lock().await.shelf.other()
    }

    /// Writes the rows in `pack`, and returns their number.
    pub(crate) async fn add(&self, pack: Bytes) -> io::Result<usize> {
        self.add_to(self.table().await, pack).await
    }

    async fn add_to(&self, table: ShelfTable, pack: Bytes) -> io::Result<usize> {
        let rows = unpack(pack).map(|row| row.map(|(key, value)| (key, Some(value))));
        let rows = rows.collect::<io::Result<Vec<_>>>()?;
        let count = rows.len();
        self.snapshots.change(table, rows.into_iter()).await?;
        Ok(count)
    }

    /// Like [`Snapshots::save`], but these rows and those of `contents` replace the shelf. Returns the current shelf.
    pub(crate) async fn install(
        &self,
        meta: &SnapshotMeta,
        contents: &SnapshotContents,
    ) -> io::Result<Shelf> {
        let snapshots = &self.snapshots;
        let mut current = snapshots.current.lock().await;
        if current.is_older_than(meta) {
            let (table, mut done) = (current.shelf.other(), Done::default());
            while let Some(pack) = contents.rows.next_pack(&mut done)? {
                self.add_to(table, pack).await?;
            }
            snapshots.write(&mut current, meta, contents, table).await?;
        }
        Ok(Shelf::on_disk(snapshots.database.clone(), current.shelf))
    }

    /// Removes the rows of the table that is not the shelf now. Nobody may read them any more.
    pub(crate) async fn clear(&self) -> io::Result<()> {
        self.snapshots.clear(self.table().await).await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use triumvir_storage::{Database, Limits, Options, Writer};

    use super::*;

    fn pack(key: u8) -> Bytes {
        vec![0, 0, 0, 1, 0, 0, 0, 0, key].into()
    }

    #[tokio::test]
    async fn a_later_transfer_ends_an_earlier_one_and_gets_none_of_its_rows() {
        let folder = tempfile::tempdir().unwrap();
        let database = Database::open(folder.path(), &Options::default()).unwrap();
        let writer = Writer::start(&database, Limits::default());
        let snapshots = Snapshots::open(&database, writer.clone()).unwrap();
        let earlier = snapshots.stage().await.unwrap();
        assert!(earlier.superseded().now_or_never().is_none());
        let (go_on, held) = std::sync::mpsc::channel::<()>();
        let hold = move |_: &mut triumvir_storage::WriteBatch<'_>| {
            let _ = held.recv();
            Ok(())
        };
        writer.submit(0, hold, drop);
        assert!(earlier.add(pack(1)).now_or_never().is_none());
        let give_way = async move {
            earlier.superseded().await;
            drop(earlier);
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            drop(go_on);
        };
        let (later, ()) = tokio::join!(snapshots.stage(), give_way);
        let later = later.unwrap();
        later.add(pack(2)).await.unwrap();
        let (meta, contents) = (SnapshotMeta::default(), SnapshotContents::default());
        let shelf = later.install(&meta, &contents).await.unwrap();
        let rows = shelf.page(&[], 9).unwrap();
        assert_eq!(rows, [(Bytes::from_static(&[2]), Bytes::new())]);
    }
}
