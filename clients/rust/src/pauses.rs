//! The pauses between retries.

use std::time::Duration;

use tokio::time::{Instant, sleep};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Pauses {
    next: Duration,
    pub(crate) until: Instant,
}

impl Pauses {
    pub(crate) fn new(patience: Duration) -> Self {
        Self {
            next: PAUSE_MIN,
            until: Instant::now() + patience,
        }
    }

    /// Returns false if the patience has ended.
    pub(crate) async fn wait(&mut self) -> bool {
        let has_time = Instant::now() < self.until;
        if has_time {
            sleep(rand::random_range(self.next / 2..self.next)).await;
            self.next = PAUSE_MAX.min(self.next * 2);
        }
        has_time
    }
}
