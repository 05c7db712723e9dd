//! When refused messages are tried again.

use std::time::Duration;

use tokio::time::Instant;

use super::PAUSE_MIN;

const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Retry {
    pause: Duration,
    at: Option<Instant>,
    /// The end of the outbox at the first refusal, and its time. Nothing is tried again before the cursor is there.
    /// Otherwise, many refusals could keep it from ever reaching the other messages.
    pass: Option<(u64, Instant)>,
}

impl Retry {
    pub(super) fn is_planned(&self) -> bool {
        self.at.is_some()
    }

    /// Notes a refusal, while the outbox ends before the number `end`.
    pub(super) fn plan(&mut self, end: u64) {
        if self.at.is_none() {
            self.pass = Some((end, Instant::now()));
            self.at = Some(Instant::now() + self.pause);
        }
    }

    /// Whether a cursor at the number `next` begins again now. The next pause is then longer.
    pub(super) fn begins(&mut self, next: u64) -> bool {
        if self.pass.is_some_and(|(end, _)| end <= next) {
            self.end_pass();
        }
        let is_due = self.pass.is_none() && self.at.is_some_and(|at| at <= Instant::now());
        if is_due {
            (self.at, self.pause) = (None, (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX));
        }
        is_due
    }

    /// Notes that the cursor has found no more messages.
    pub(super) fn reach_end(&mut self) {
        self.end_pass();
        if self.at.is_none() {
            self.pause = PAUSE_MIN;
        }
    }

    /// Ends the pause.
    pub(super) fn hurry(&mut self) {
        (self.at, self.pass) = (self.at.map(|_| Instant::now()), None);
    }

    /// The time until refused messages are tried again.
    pub(super) fn rest(&self) -> Duration {
        self.at.map_or(Duration::MAX, |at| at - Instant::now())
    }

    /// Does not try refused messages again for this long.
    pub(super) fn rest_at_least(&mut self, time: Duration) {
        self.at = self.at.max(Some(Instant::now() + time));
    }

    /// Leaves the other messages at least as much time as the refused ones may have taken.
    fn end_pass(&mut self) {
        if let Some((_, began)) = self.pass.take() {
            self.rest_at_least(began.elapsed().max(self.pause));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Refusals that take longer than the longest pause do not keep the cursor from the messages behind them.
    #[tokio::test(start_paused = true)]
    async fn slow_refusals_starve_no_other_message() {
        let mut retry = Retry::default();
        for next in 1..10 {
            retry.plan(10);
            advance(PAUSE_MAX).await;
            assert!(!retry.begins(next), "it has begun again at {next}");
        }
        assert!(!retry.begins(10));
        assert_eq!(retry.rest(), 9 * PAUSE_MAX);
    }

    /// The cursor never reaches the end of an outbox that always has new messages.
    #[tokio::test(start_paused = true)]
    async fn new_messages_starve_no_refused_one() {
        let mut retry = Retry::default();
        for end in 1..20 {
            retry.plan(end);
            retry.plan(end + 100);
            retry.begins(end);
            advance(PAUSE_MAX).await;
            retry.begins(end);
            assert!(!retry.is_planned(), "it has not begun again at {end}");
        }
        assert_eq!(retry.pause, PAUSE_MAX);
        retry.reach_end();
        assert_eq!(retry.pause, PAUSE_MIN);
    }
}
