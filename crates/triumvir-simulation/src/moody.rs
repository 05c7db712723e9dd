//! A store that behaves like a database: it answers late, fails for a while, refuses without a reason, stores its data
//! by itself, and does not tell that it has done so.

use std::cell::Cell;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{sleep, sleep_until};
use triumvir_participant::{
    BranchId, KvResource, ParticipantKind, Payload, Prepared, Recovered, Refusal, Registered,
    Resource, ResourceError, TxnId, Write, Writes,
};

use crate::host;

thread_local! {
    static STALLED_UNTIL: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// No store prepares anything before this time.
pub(crate) fn stall_until(time: Duration) {
    STALLED_UNTIL.set(Some(time));
}

/// A key-value store with moods.
pub(crate) struct Moody {
    store: KvResource,
    /// `None` if it always does what it should.
    moods: Option<Mutex<StdRng>>,
    /// For what it stores by itself. Set when the cluster has accepted this start.
    writes: Arc<OnceLock<Writes>>,
}

impl Moody {
    pub(crate) fn new(store: KvResource, seed: Option<u64>, writes: Arc<OnceLock<Writes>>) -> Self {
        let moods = seed.map(|seed| Mutex::new(StdRng::seed_from_u64(seed)));
        Self {
            store,
            moods,
            writes,
        }
    }

    /// A number below `bound`, or one that means that all is well.
    fn mood(&self, bound: u64) -> u64 {
        let Some(moods) = &self.moods else {
            return u64::MAX;
        };
        let mut random = moods.lock();
        random.random_range(0..bound)
    }

    /// Mostly returns at once.
    async fn hang(&self) {
        let longest = match self.mood(100) {
            0 => 8000,
            1..10 => 300,
            _ => return,
        };
        sleep(Duration::from_millis(self.mood(longest))).await;
    }

    /// Sometimes fails.
    fn fail(&self) -> Result<(), ResourceError> {
        match self.mood(20) {
            0 => Err(ResourceError::new("the store is in a bad mood")),
            _ => Ok(()),
        }
    }

    /// Stores what has ended before the journal knows it, and perhaps forgets to say so.
    async fn end(&self, write: Option<Write>) -> Result<Option<Write>, ResourceError> {
        let left = self.keep(write).await?;
        if left.is_none() {
            self.hang().await;
            self.fail()?;
        }
        Ok(left)
    }

    /// Stores a write. Returns it if the journal must do that.
    async fn keep(&self, write: Option<Write>) -> Result<Option<Write>, ResourceError> {
        match (write, &self.moods, self.writes.get()) {
            (Some(write), Some(_), Some(writes)) => {
                writes.force(write).await.map_err(ResourceError::new)?;
                Ok(None)
            }
            (write, ..) => Ok(write),
        }
    }
}

impl Resource for Moody {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    fn kind(&self) -> ParticipantKind {
        self.store.kind()
    }

    fn registered(&self, registered: Registered) {
        let _ = self.writes.set(registered.writes);
    }

    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        self.hang().await;
        if self.moods.is_none() {
            return self.store.recover(live).await;
        }
        for branch in live {
            // If the store does not know it, it has ended there, and the journal does not know that.
            let _ = self.store.recover(vec![branch]).await;
        }
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        if let Some(time) = STALLED_UNTIL.get() {
            sleep_until(host::at(time)).await;
        }
        self.hang().await;
        if self.mood(50) == 0 {
            return Err(Refusal::new("moody", "the store is in a bad mood").retryable());
        }
        let mut prepared = self.store.prepare(branch, work).await?;
        let (Prepared::Yes { write, .. } | Prepared::Read { write, .. }) = &mut prepared;
        let kept = self.keep(write.take()).await;
        *write = kept.map_err(|error| Refusal::new("moody", error.to_string()))?;
        self.hang().await;
        Ok(prepared)
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.hang().await;
        self.fail()?;
        self.end(self.store.commit(txn).await?).await
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.hang().await;
        self.fail()?;
        self.end(self.store.abort(txn).await?).await
    }

    async fn cancel(&self, txn: TxnId) {
        self.hang().await;
        self.store.cancel(txn).await;
    }

    async fn release(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.hang().await;
        self.fail()?;
        self.end(self.store.release(txn).await?).await
    }
}
