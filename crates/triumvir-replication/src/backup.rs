//! Hands out the current snapshot for a backup.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::mpsc;
use triumvir_wire::v1;

use crate::shelf::Rows;
use crate::types::SnapshotContents;
use crate::{ReplicatedLog, Stopped, codec, compaction};

/// A snapshot whose rows are still on disk.
pub struct Saved {
    /// All but the rows.
    pub backup: v1::Backup,
    /// The size of the rows.
    pub rows_bytes: usize,
    /// The rows, in pieces. It ends with an error unless it has had all of them.
    pub rows: BoxStream<'static, io::Result<Bytes>>,
}

impl std::fmt::Debug for Saved {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Saved").finish_non_exhaustive()
    }
}

impl ReplicatedLog {
    /// Saves the applied state as a snapshot, and returns it, with what belongs to it: see
    /// [`SavedState::of_backup`](crate::SavedState::of_backup).
    ///
    /// # Errors
    ///
    /// This replica has stopped, or its disk cannot be read.
    pub async fn save(&self) -> Result<Saved, Stopped> {
        let made = compaction::snapshot(&self.raft, &self.peers.catch_up).await;
        made.map_err(stopped)?;
        let snapshot = self.raft.get_snapshot().await.map_err(stopped)?;
        let snapshot = snapshot.ok_or_else(|| stopped("there is no state yet"))?;
        let SnapshotContents { state, used, rows } = snapshot.snapshot;
        let sizes = rows.clone().packs().map_ok(|pack| pack.len());
        let sizes: Vec<_> = sizes.try_collect().await.map_err(stopped)?;
        let rows_bytes = sizes.iter().sum();
        Ok(Saved {
            backup: v1::Backup {
                meta: Some(codec::snapshot_meta(&snapshot.meta, &used)),
                state,
                ..v1::Backup::default()
            },
            rows_bytes,
            rows: lend(rows, rows_bytes, self.config.snapshot_timeout),
        })
    }
}

/// The database cannot reuse pages while `rows` exists. So a task holds them, and gives up if the reader stalls.
fn lend(rows: Rows, size: usize, patience: Duration) -> BoxStream<'static, io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut packs = std::pin::pin!(rows.packs());
        while let Some(pack) = packs.next().await
            && sender.send_timeout(pack, patience).await.is_ok()
        {}
    });
    let next = |(mut receiver, left): (mpsc::Receiver<io::Result<Bytes>>, usize)| async move {
        if left == 0 {
            return Ok(None);
        }
        let stalled = || io::Error::other("the backup was not read in time");
        let pack = receiver.recv().await.ok_or_else(stalled)??;
        let left = left - pack.len();
        Ok(Some((pack, (receiver, left))))
    };
    stream::try_unfold((receiver, size), next).boxed()
}

fn stopped(error: impl ToString) -> Stopped {
    let reason = error.to_string();
    Stopped { reason }
}
