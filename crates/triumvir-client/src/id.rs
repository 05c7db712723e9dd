//! New transaction ids.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use triumvir_protocol::TxnId;
use uuid::Uuid;

use crate::Client;
use crate::commit::pass_horizon;

/// A new transaction id: a UUIDv7. Later calls in the same process return larger ids.
pub fn draw_txn() -> TxnId {
    TxnId::from_u128(Uuid::now_v7().as_u128())
}

#[doc(hidden)]
impl Client {
    /// Like [`draw_txn`], but above the ids that this client knows to have expired.
    pub fn draw_txn(&self) -> TxnId {
        self.replicas().ids.draw()
    }

    /// Finds out whether the new id `txn` has expired, as it has in the first minutes after a restore.
    pub async fn skip_expired(&self, txn: TxnId) -> bool {
        pass_horizon(
            self.replicas(),
            txn,
            Instant::now() + Duration::from_secs(5),
        )
        .await
    }
}

/// Makes the ids of one client. After the clocks of a cluster were set back, it has forgotten outcomes of times that
/// are still to come. New ids must lie above them.
#[derive(Debug, Default)]
pub(crate) struct Ids {
    /// The lowest time for a new id, in milliseconds since the Unix epoch, and when the client learnt it.
    lowest: Mutex<Option<(u64, Instant)>>,
}

impl Ids {
    pub(crate) fn draw(&self) -> TxnId {
        let txn = draw_txn();
        let lowest = *self.lowest.lock();
        let Some((lowest, since)) = lowest else {
            return txn;
        };
        let elapsed = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
        let lowest = TxnId::at_millis(lowest.saturating_add(elapsed));
        match txn > lowest {
            true => txn,
            false => TxnId::from_u128(lowest.as_u128() | txn.as_u128() & ((1 << 80) - 1)),
        }
    }

    /// New ids lie above `horizon` from now on.
    pub(crate) fn stay_above(&self, horizon: TxnId) {
        let lowest = Some((horizon.millis() + 1, Instant::now()));
        *self.lowest.lock() = lowest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_ids_lie_above_what_the_cluster_has_forgotten() {
        let ids = Ids::default();
        let horizon = TxnId::at_millis(draw_txn().millis() + 3_600_000);
        assert!(ids.draw() < horizon);
        ids.stay_above(horizon);
        let (first, second) = (ids.draw(), ids.draw());
        assert!(first > horizon && second > first);
        ids.stay_above(TxnId::at_millis(1));
        assert!(ids.draw() < horizon);
    }
}
