//! How long a broker may be silent. The time in which it asks to wait does not count.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How often the connection is asked whether it is blocked.
const EVERY: Duration = Duration::from_millis(100);

/// Resolves when `blocked` has given no reason to wait for `time`.
pub(crate) async fn silence(time: Duration, blocked: impl Fn() -> Option<String>) {
    let (mut since, mut logged) = (Instant::now(), false);
    while since.elapsed() < time {
        sleep(EVERY).await;
        let Some(why) = blocked() else { continue };
        since = Instant::now();
        if !std::mem::replace(&mut logged, true) {
            tracing::warn!(
                why,
                "the message broker asks to wait; committed messages wait"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_time_begins_when_the_broker_goes_on() {
        let (began, time) = (Instant::now(), Duration::from_secs(10));
        let blocked_for = Duration::from_millis(19_900);
        silence(time, || (began.elapsed() <= blocked_for).then(String::new)).await;
        assert_eq!(began.elapsed(), blocked_for + time);
    }
}
