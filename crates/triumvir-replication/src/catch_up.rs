//! Puts off snapshots while another replica gets one.
//!
//! Each snapshot shortens the log. If that happened during a long transfer, the receiver would lack the entries after its
//! snapshot, and need another one, for as long as the load lasts.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Whether snapshots wait. Clones share that.
#[derive(Debug, Clone, Default)]
pub(crate) struct CatchUp {
    until: Arc<Mutex<Option<Instant>>>,
    /// Each [`Insisting`] has a clone of the inner value.
    insisting: Arc<Insisting>,
}

/// As long as this exists, no snapshot is put off.
#[derive(Debug, Default)]
pub(crate) struct Insisting(Arc<()>);

impl CatchUp {
    /// A transfer that has begun at `began` has made progress. Snapshots wait as long again, which leaves time for the
    /// next piece, or for the entries that have gathered meanwhile. A replica that is down holds up nothing.
    pub(crate) fn on_progress(&self, began: Instant) {
        let mut until = self.until.lock();
        *until = until.max(Some(Instant::now() + began.elapsed()));
    }

    /// Whether a replica probably needs the entries after the current snapshot.
    pub(crate) fn is_under_way(&self) -> bool {
        let until = self.until.lock();
        until.is_some_and(|until| Instant::now() < until)
    }

    pub(crate) fn insist(&self) -> Insisting {
        Insisting(self.insisting.0.clone())
    }

    /// Whether a snapshot that is due now is put off.
    pub(crate) fn puts_off(&self) -> bool {
        Arc::strong_count(&self.insisting.0) == 1 && self.is_under_way()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn snapshots_wait_as_long_as_a_transfer_has_taken_unless_somebody_insists() {
        let (catch_up, began) = (CatchUp::default(), Instant::now());
        catch_up.on_progress(began);
        assert!(!catch_up.puts_off());
        tokio::time::advance(Duration::from_secs(10)).await;
        catch_up.on_progress(began);
        catch_up.on_progress(Instant::now());
        tokio::time::advance(Duration::from_secs(9)).await;
        let insisting = catch_up.clone().insist();
        assert!(!catch_up.puts_off());
        drop(insisting);
        assert!(catch_up.puts_off());
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!catch_up.puts_off());
    }
}
