//! The end of a part of the run.

use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// The end of a part of the run: at a fixed time, or earlier if the user interrupts the run.
#[derive(Clone, Debug)]
pub struct Until {
    at: Instant,
    interrupted: CancellationToken,
}

impl Until {
    pub(crate) fn new(at: Instant, interrupted: CancellationToken) -> Self {
        Self { at, interrupted }
    }

    /// The fixed time.
    pub fn at(&self) -> Instant {
        self.at
    }

    /// Whether the end is reached.
    pub fn is_reached(&self) -> bool {
        self.interrupted.is_cancelled() || Instant::now() >= self.at
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupted.is_cancelled()
    }

    /// Waits until the user interrupts the run.
    pub(crate) async fn interrupted(&self) {
        self.interrupted.cancelled().await;
    }

    /// Waits for the end.
    pub async fn reached(&self) {
        tokio::select! {
            () = sleep_until(self.at) => {}
            () = self.interrupted.cancelled() => {}
        }
    }
}
