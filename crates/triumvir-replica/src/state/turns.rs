//! The queue of turns. It is only in the leader's memory, because no outcome depends on it.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A little more than the lock timeout of the packages. So the deadlocks from before a turn end within it.
const TURN_MAX: Duration = Duration::from_secs(6);
/// How often those that wait look for turns that have lapsed.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const QUEUED_MAX: usize = 1000;

/// The turns, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Turns(Mutex<Vec<Turn>>);

#[derive(Debug)]
struct Turn {
    id: u128,
    participants: BTreeSet<String>,
    /// When it was granted. Each call that waits for it has a receiver.
    granted: watch::Sender<Option<Instant>>,
}

impl Turns {
    /// Waits until no earlier turn has one of the `participants`. Returns false at the time `until`, or if the queue is full.
    pub(crate) async fn take(
        &self,
        id: u128,
        participants: BTreeSet<String>,
        until: Instant,
    ) -> bool {
        let own = self.change(|queue| {
            if queue.len() < QUEUED_MAX && queue.iter().all(|turn| turn.id != id) {
                let granted = watch::Sender::default();
                queue.push(Turn {
                    id,
                    participants,
                    granted,
                });
            }
            Some(queue.iter().find(|turn| turn.id == id)?.granted.subscribe())
        });
        let Some(mut own) = own else { return false };
        loop {
            let next = until.min(Instant::now() + LOOK_EVERY);
            match timeout_at(next, own.wait_for(Option::is_some)).await {
                Ok(granted) => return granted.is_ok(),
                Err(_) if next == until => return false,
                Err(_) => self.change(|_| ()),
            }
        }
    }

    pub(crate) fn end(&self, id: u128) {
        self.change(|queue| queue.retain(|turn| turn.id != id));
    }

    /// Drops the turns that have lapsed or that nobody waits for, makes the change, and grants those that are next.
    fn change<T>(&self, change: impl FnOnce(&mut Vec<Turn>) -> T) -> T {
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        queue.retain(|turn| match *turn.granted.borrow() {
            Some(since) => now < since + TURN_MAX,
            None => !turn.granted.is_closed(),
        });
        let result = change(&mut queue);
        let mut taken = BTreeSet::new();
        for turn in queue.iter() {
            if turn.granted.borrow().is_none()
                && !turn.participants.iter().any(|name| taken.contains(name))
            {
                turn.granted.send_replace(Some(now));
            }
            taken.extend(&turn.participants);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn turns_that_share_a_participant_follow_each_other() {
        let turns = Turns::default();
        let take = |id, names: &str, seconds| {
            let until = Instant::now() + Duration::from_secs(seconds);
            turns.take(id, names.chars().map(String::from).collect(), until)
        };
        assert!(take(1, "ab", 0).await && take(1, "ab", 0).await && take(2, "cd", 0).await);
        assert!(!take(3, "b", 1).await);
        let granted =
            tokio::join!(biased; take(4, "a", 1), take(5, "ab", 1), async { turns.end(1) });
        assert_eq!(granted, (true, false, ()));
        assert!(take(6, "ab", 7).await, "the turn of a dead caller lapses");
        tokio::time::sleep(TURN_MAX).await;
        assert!(take(6, "a", 0).await && !take(7, "a", 0).await);
    }
}
