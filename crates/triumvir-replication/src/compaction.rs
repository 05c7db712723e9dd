//! Bounds the bytes of the log, which is in memory. openraft counts only entries, and one entry is a whole batch.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Fatal;
use tokio::time::Instant;

use crate::catch_up::CatchUp;
use crate::log_store::LogReader;
use crate::machine::Raft;
use crate::replicated_log::stopped;
use crate::types::TypeConfig;
use crate::{ReplicatedLog, Stopped};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// So many bytes of entries may always follow a snapshot. After a large one it is half its size, which bounds the share of
/// snapshots in all writes.
const GROWTH_BYTES_MIN: usize = 8 << 20;
/// So many may follow it while another replica catches up.
const CATCH_UP_BYTES: usize = 64 << 20;
/// What stays for followers that are slightly behind.
const KEPT_BYTES: usize = 4 << 20;
/// Entries that are not wanted cause at most one snapshot in this time.
const UNWANTED_INTERVAL: Duration = Duration::from_secs(10);

impl ReplicatedLog {
    /// Starts a snapshot, unless another replica is catching up. When it is done, it appears in
    /// [`Status::snapshot_index`](crate::Status::snapshot_index).
    ///
    /// # Errors
    ///
    /// When this replica has stopped.
    pub async fn trigger_snapshot(&self) -> Result<(), Stopped> {
        self.raft.trigger().snapshot().await.map_err(stopped)
    }

    /// Replaces the applied entries up to `index` by a snapshot, within some seconds.
    #[doc(hidden)]
    pub fn purge_soon(&self, index: u64) {
        self.unwanted.fetch_max(index, Ordering::Relaxed);
    }
}

/// Takes a snapshot and purges the log whenever it has grown too much, until Raft stops. It also purges all entries up to the
/// index in the result.
pub(crate) fn spawn(
    raft: Raft,
    log: LogReader,
    snapshot_bytes: Arc<AtomicUsize>,
    catch_up: CatchUp,
) -> Arc<AtomicU64> {
    let unwanted = Arc::default();
    tokio::spawn(run(
        raft,
        log,
        snapshot_bytes,
        catch_up,
        Arc::clone(&unwanted),
    ));
    unwanted
}

async fn run(
    raft: Raft,
    log: LogReader,
    snapshot_bytes: Arc<AtomicUsize>,
    catch_up: CatchUp,
    unwanted: Arc<AtomicU64>,
) -> Result<Infallible, Fatal<TypeConfig>> {
    let (mut purged, mut next) = (0, Instant::now());
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let index = unwanted.load(Ordering::Relaxed)
            && index > purged
            && next <= Instant::now()
        {
            snapshot(&raft, &catch_up).await?;
            purged = index.min(snapshot_index(&raft)?.unwrap_or_default());
            raft.trigger().purge_log(purged).await?;
            next = Instant::now() + UNWANTED_INTERVAL;
        }
        let least = match catch_up.is_under_way() {
            true => CATCH_UP_BYTES,
            false => GROWTH_BYTES_MIN,
        };
        let growth = least.max(snapshot_bytes.load(Ordering::Relaxed) / 2);
        if log.last_outside(growth) > snapshot_index(&raft)? {
            snapshot(&raft, &catch_up).await?;
            if let Some(index) = log.last_outside(KEPT_BYTES).min(snapshot_index(&raft)?) {
                raft.trigger().purge_log(index).await?;
            }
        }
    }
}

/// Returns when the current snapshot has all entries that are applied now.
pub(crate) async fn snapshot(raft: &Raft, catch_up: &CatchUp) -> Result<(), Fatal<TypeConfig>> {
    let _insisting = catch_up.insist();
    let mut metrics = raft.metrics();
    let applied = metrics.borrow_watched().last_applied.map(|id| id.index);
    // openraft ignores the request while it builds an older snapshot, or has not yet heard that one is put off.
    while let current = snapshot_index(raft)?
        && current < applied
    {
        raft.trigger().snapshot().await?;
        let again = Instant::now() + CHECK_INTERVAL;
        while snapshot_index(raft)? == current
            && let Ok(changed) = tokio::time::timeout_at(again, metrics.changed()).await
        {
            changed.map_err(|_| Fatal::Stopped)?;
        }
    }
    Ok(())
}

fn snapshot_index(raft: &Raft) -> Result<Option<u64>, Fatal<TypeConfig>> {
    let metrics = raft.metrics();
    let now = metrics.borrow_watched();
    now.running_state.clone()?;
    Ok(now.snapshot.map(|id| id.index))
}
