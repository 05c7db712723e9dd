//! The queue of turns. It is only in the leader's memory, because no outcome depends on it.

mod jams;

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use triumvir_wire::v1;

use self::jams::Jams;

/// A little more than the lock timeout of the packages. So the deadlocks from before a turn end within it.
const TURN_MAX: Duration = Duration::from_secs(6);
/// A turn that ends sooner has not run into that timeout.
const UNBLOCKED_MAX: Duration = Duration::from_millis(4900);
/// If all turns ahead are blocked for so long, the cause is no deadlock, and waiting does not help.
const STALLED_MAX: Duration = Duration::from_secs(20);
/// How long a place is kept between two requests.
const ABSENT_MAX: Duration = Duration::from_secs(2);
/// How often those that wait look for turns that have lapsed, and for a jam.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The longest wait of one request in a jam. Its caller must hear in time that the jam was prolonged.
const JAMMED_WAIT_MAX: Duration = Duration::from_secs(3);
const QUEUED_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(crate) struct Turns(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// The oldest comes first.
    turns: Vec<Turn>,
    jams: Jams,
}

#[derive(Debug)]
struct Turn {
    id: u128,
    participants: BTreeSet<String>,
    /// Whether it came with the report of a blocked attempt.
    is_retry: bool,
    /// When it was granted. Each request that waits for it has a receiver.
    granted: watch::Sender<Option<Instant>>,
    /// When the turns ahead last made progress.
    moved: Instant,
    /// Until then, it keeps its place without a request.
    kept_until: Instant,
}

impl Turns {
    /// Waits until no earlier turn has one of the `participants`, but not beyond `until`.
    ///
    /// It also returns when a jam begins, so that the caller's process holds back its new work.
    pub(crate) async fn take(
        &self,
        id: u128,
        participants: &BTreeSet<String>,
        blocked: Option<&v1::BlockedAttempt>,
        until: Instant,
    ) -> v1::TakeTurnResponse {
        let is_jammed = || self.change(|queue, now| !queue.jams.left(participants, now).is_zero());
        // Work that was blocked may not have heard of a jam that has begun before.
        let knows_of_jam = blocked.is_none() && is_jammed();
        let until = match knows_of_jam {
            true => until.min(Instant::now() + JAMMED_WAIT_MAX),
            false => until,
        };
        let mut own = self.change(|queue, now| {
            if let Some(blocked) = blocked
                && queue.jams.report(&blocked.entered, blocked.in_turn, now)
            {
                queue.note_progress(participants, now);
            }
            queue.join(id, participants, blocked.is_some(), now)
        });
        while let Some(own) = &mut own
            && (!is_jammed() || knows_of_jam)
        {
            let next = until.min(Instant::now() + LOOK_EVERY);
            if timeout_at(next, own.wait_for(Option::is_some))
                .await
                .is_ok()
                || next == until
            {
                break;
            }
        }
        self.change(|queue, now| {
            let own = queue.turns.iter_mut().find(|turn| turn.id == id);
            let is_granted = own.map(|turn| {
                turn.kept_until = now + ABSENT_MAX;
                turn.granted.borrow().is_some()
            });
            v1::TakeTurnResponse {
                granted: is_granted == Some(true),
                queued: is_granted == Some(false),
                jammed_millis: queue.jams.left(participants, now).as_millis() as u64,
            }
        })
    }

    pub(crate) fn end(&self, id: u128) {
        self.change(|queue, now| {
            let Some(place) = queue.turns.iter().position(|turn| turn.id == id) else {
                return;
            };
            let turn = queue.turns.remove(place);
            if turn
                .granted
                .borrow()
                .is_some_and(|since| now < since + UNBLOCKED_MAX)
            {
                queue.note_progress(&turn.participants, now);
                if turn.is_retry {
                    queue.jams.prolong(&turn.participants, now);
                }
            }
        });
    }

    /// Drops the turns that are over, makes the change, and grants those that are next.
    fn change<T>(&self, change: impl FnOnce(&mut Queue, Instant) -> T) -> T {
        let mut queue = self.0.lock();
        let now = Instant::now();
        queue.turns.retain(|turn| !turn.is_over(now));
        let result = change(&mut queue, now);
        queue.grant(now);
        result
    }
}

impl Queue {
    /// Returns `None` if the queue is full.
    fn join(
        &mut self,
        id: u128,
        participants: &BTreeSet<String>,
        is_retry: bool,
        now: Instant,
    ) -> Option<watch::Receiver<Option<Instant>>> {
        if self.turns.len() < QUEUED_MAX && self.turns.iter().all(|turn| turn.id != id) {
            self.turns.push(Turn {
                id,
                participants: participants.clone(),
                is_retry,
                granted: watch::Sender::default(),
                moved: now,
                kept_until: now,
            });
        }
        Some(
            self.turns
                .iter()
                .find(|turn| turn.id == id)?
                .granted
                .subscribe(),
        )
    }

    fn note_progress(&mut self, participants: &BTreeSet<String>, now: Instant) {
        for turn in &mut self.turns {
            if !turn.participants.is_disjoint(participants) {
                turn.moved = now;
            }
        }
    }

    fn grant(&self, now: Instant) {
        let mut taken = BTreeSet::new();
        for turn in &self.turns {
            if turn.granted.borrow().is_none()
                && !turn.participants.iter().any(|name| taken.contains(name))
            {
                turn.granted.send_replace(Some(now));
            }
            taken.extend(&turn.participants);
        }
    }
}

impl Turn {
    fn is_over(&self, now: Instant) -> bool {
        match *self.granted.borrow() {
            Some(since) => since + TURN_MAX <= now,
            None => {
                self.moved + STALLED_MAX <= now
                    || self.granted.is_closed() && self.kept_until <= now
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    async fn take(turns: &Turns, id: u128, names: &str, seconds: u64) -> v1::TakeTurnResponse {
        let until = Instant::now() + Duration::from_secs(seconds);
        turns
            .take(id, &names.chars().map(String::from).collect(), None, until)
            .await
    }

    #[tokio::test(start_paused = true)]
    async fn turns_that_share_a_participant_follow_each_other() {
        let turns = Turns::default();
        let take = async |id, names: &str, seconds| take(&turns, id, names, seconds).await.granted;
        assert!(take(1, "ab", 0).await && take(1, "ab", 0).await && take(2, "cd", 0).await);
        assert!(!take(3, "b", 1).await);
        sleep(ABSENT_MAX).await;
        let granted =
            tokio::join!(biased; take(4, "ab", 1), take(5, "a", 1), async { turns.end(1) });
        assert_eq!(granted, (true, false, ()));
        assert!(take(6, "ab", 7).await, "the turn of a dead caller lapses");
        sleep(TURN_MAX).await;
        assert!(take(6, "a", 0).await && !take(7, "a", 0).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_jam_outlasts_its_retries_but_not_the_first_attempts() {
        let (turns, both) = (Turns::default(), ["a", "b"].map(String::from));
        for id in 0..20 {
            let mut blocked = v1::BlockedAttempt {
                entered: both.to_vec(),
                in_turn: id == 1,
            };
            blocked.entered.rotate_left(id as usize % 2);
            let blocked = (id < 10).then_some(&blocked);
            let answer = turns
                .take(id, &both.clone().into(), blocked, Instant::now())
                .await;
            assert_eq!(answer.jammed_millis > 0, (1..14).contains(&id), "{id}");
            sleep(Duration::from_secs(3)).await;
            turns.end(id);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_far_back_in_the_queue_keeps_hearing_of_the_jam() {
        let turns = Turns::default();
        for entered in [["a", "b"], ["b", "a"]] {
            turns.change(|queue, now| queue.jams.report(&entered.map(String::from), true, now));
        }
        assert!(take(&turns, 1, "ab", 0).await.granted);
        let answer = take(&turns, 2, "ab", 20).await;
        assert_eq!((answer.queued, answer.jammed_millis), (true, 12_000));
    }

    #[tokio::test(start_paused = true)]
    async fn callers_stay_in_a_long_queue_only_while_it_moves() {
        for (seconds, expected) in [(2, 24), (5, 4)] {
            let turns = Turns::default();
            let call = async |id| loop {
                let answer = take(&turns, id, "ab", 7).await;
                if !answer.queued {
                    sleep(Duration::from_secs(seconds)).await;
                    turns.end(id);
                    return u32::from(answer.granted);
                }
            };
            let granted = join_all((0..24).map(call)).await;
            assert_eq!(granted.iter().sum::<u32>(), expected);
        }
    }
}
