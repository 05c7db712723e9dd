//! Which message a receiver gets next. Messages are known by their numbers in the outbox.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::records::Undelivered;

/// The pause after the first failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const AWAY_PAUSE_MAX: Duration = Duration::from_secs(30);
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(300);
/// The longest pause for which a receiver can ask.
const ASKED_PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The messages for one receiver. Each is behind another of its key, ready, on its way, or resting.
#[derive(Default)]
pub(super) struct Queue {
    /// The key of each message that has one, and is not behind another.
    keys: HashMap<u64, Vec<u8>>,
    /// The messages behind those, by key.
    behind: HashMap<Vec<u8>, VecDeque<u64>>,
    ready: VecDeque<u64>,
    on_their_way: usize,
    /// With the time of the next attempt.
    resting: BTreeSet<(Instant, u64)>,
    /// The last pause of each message that has failed.
    pauses: HashMap<u64, Duration>,
    /// Until when the receiver gets nothing, and its last pause.
    away: Option<Instant>,
    away_pause: Duration,
}

impl Queue {
    pub(super) fn add(&mut self, number: u64, key: Option<&[u8]>) {
        if let Some(key) = key {
            match self.behind.entry(key.to_vec()) {
                Entry::Occupied(mut behind) => return behind.get_mut().push_back(number),
                Entry::Vacant(none) => none.insert(VecDeque::new()),
            };
            self.keys.insert(number, key.to_vec());
        }
        self.ready.push_back(number);
    }

    /// A message to send now, if fewer than `max` are on their way. It is then on its way, too.
    pub(super) fn take(&mut self, max: usize) -> Option<u64> {
        let now = Instant::now();
        while let Some(&(at, number)) = self.resting.first()
            && at <= now
        {
            self.resting.pop_first();
            self.ready.push_back(number);
        }
        self.away.take_if(|until| *until <= now);
        if self.away.is_some() || self.on_their_way >= max {
            return None;
        }
        let number = self.ready.pop_front()?;
        self.on_their_way += 1;
        Some(number)
    }

    /// When the next pause ends.
    pub(super) fn next_time(&self) -> Option<Instant> {
        self.away.or(self.resting.first().map(|(at, _)| *at))
    }

    /// How many messages wait for their next attempt.
    pub(super) fn failed(&self) -> usize {
        self.pauses.len()
    }

    /// A message that was on its way has left the outbox.
    pub(super) fn end(&mut self, number: u64) {
        self.on_their_way -= 1;
        self.away_pause = Duration::ZERO;
        self.forget(number);
    }

    /// A message that was on its way has failed. Returns how long it waits at least.
    pub(super) fn fail(&mut self, number: u64, failure: &Undelivered) -> Duration {
        self.on_their_way -= 1;
        let now = Instant::now();
        // Messages that were on their way together count as one failure of the receiver.
        if failure.is_away && self.away.is_none() {
            self.away_pause = (2 * self.away_pause).clamp(PAUSE_MIN, AWAY_PAUSE_MAX);
            self.away = Some(now + self.away_pause);
        }
        if !failure.retry_after.is_zero() {
            let asked = now + failure.retry_after.min(ASKED_PAUSE_MAX);
            self.away = self.away.max(Some(asked));
        }
        let max = match failure.is_away {
            true => AWAY_PAUSE_MAX,
            false => REFUSED_PAUSE_MAX,
        };
        let pause = self.pauses.entry(number).or_default();
        *pause = (2 * *pause).clamp(PAUSE_MIN, max);
        self.resting.insert((now + *pause, number));
        (*pause).max(self.away.map_or(Duration::ZERO, |until| until - now))
    }

    /// Forgets the resting messages that are no longer in the outbox, so that those behind them do not wait.
    pub(super) fn forget_dropped(&mut self, exists: impl Fn(u64) -> bool) {
        for (at, number) in std::mem::take(&mut self.resting) {
            if exists(number) {
                self.resting.insert((at, number));
            } else {
                self.forget(number);
            }
        }
    }

    fn forget(&mut self, number: u64) {
        self.pauses.remove(&number);
        let Some(key) = self.keys.remove(&number) else {
            return;
        };
        if let Some(next) = self.behind.get_mut(&key).and_then(VecDeque::pop_front) {
            self.keys.insert(next, key);
            self.ready.push_back(next);
        } else {
            self.behind.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// A queue whose messages have these keys. `-` is none.
    fn queue(keys: &str) -> Queue {
        let mut queue = Queue::default();
        for (number, key) in (0..).zip(keys.bytes()) {
            queue.add(number, (key != b'-').then_some(&[key][..]));
        }
        queue
    }

    fn take(queue: &mut Queue, max: usize) -> Vec<u64> {
        std::iter::from_fn(|| queue.take(max)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_message_delays_only_its_key() {
        let mut queue = queue("aab-b-");
        assert_eq!(take(&mut queue, 3), [0, 2, 3]);
        let refused = Undelivered::refused(String::new());
        assert_eq!(queue.fail(0, &refused), PAUSE_MIN);
        queue.end(2);
        assert_eq!(take(&mut queue, 9), [5, 4]);
        advance(PAUSE_MIN).await;
        assert_eq!(take(&mut queue, 9), [0]);
        assert_eq!(queue.fail(0, &refused), 2 * PAUSE_MIN);
        queue.forget_dropped(|_| true);
        assert_eq!((queue.take(9), queue.failed()), (None, 1));
        queue.forget_dropped(|_| false);
        assert_eq!((queue.take(9), queue.failed()), (Some(1), 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_receiver_that_is_away_gets_nothing_for_a_while() {
        let mut queue = queue("---");
        let away = Undelivered::away(String::new());
        for number in take(&mut queue, 2) {
            assert_eq!(queue.fail(number, &away), PAUSE_MIN);
        }
        assert_eq!(queue.take(2), None);
        advance(PAUSE_MIN).await;
        // The messages that have failed may be the cause, so the other one is first.
        assert_eq!(take(&mut queue, 2), [2, 0]);
        let asking = away.retry_after(Duration::MAX);
        assert_eq!(queue.fail(2, &asking), ASKED_PAUSE_MAX);
        queue.end(0);
        advance(ASKED_PAUSE_MAX - PAUSE_MIN).await;
        assert_eq!(queue.take(2), None);
        advance(PAUSE_MIN).await;
        assert_eq!(take(&mut queue, 2), [1, 2]);
    }
}
