//! Which message a receiver gets next. The adapter uses this for its journal, and the relay of an outbox for its table.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::Hash;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use crate::records::Undelivered;

/// The pause after the first failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const DOWN_PAUSE_MAX: Duration = Duration::from_secs(30);
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(300);
/// The longest pause for which a receiver can ask.
pub(crate) const ASKED_PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);
/// How often a receiver that seems to be down gets a message that it has never got. The others may be the cause.
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// From this pause on, a receiver is taken to be down for all its messages.
const SURELY_DOWN: Duration = Duration::from_secs(2);

/// Whether a receiver may have this name.
#[must_use]
pub fn is_receiver(name: &str) -> bool {
    let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || ".-_".contains(sign);
    !name.is_empty() && name.chars().all(is_allowed)
}

/// The messages for one receiver.
#[derive(Debug)]
pub struct Queue<Id> {
    entries: HashMap<Id, Entry>,
    /// For each key, its messages in order. Only the first one is ever sent.
    keys: HashMap<u64, VecDeque<Id>>,
    fresh: BTreeSet<Id>,
    resting: BTreeSet<(Instant, Id)>,
    on_their_way: usize,
    failed: usize,
    /// Fresh messages and retries take turns.
    was_fresh: bool,
    down: Option<Down>,
    /// Until when the receiver has asked to get nothing.
    asked: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    key: Option<u64>,
    /// When the time of its retries began.
    since: SystemTime,
    /// Its last pause. Zero until it fails.
    pause: Duration,
    place: Place,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Behind,
    Fresh,
    OnItsWay,
    Resting(Instant),
    GivenUp,
}

/// A receiver that seems to be down gets one message at a time.
#[derive(Debug)]
struct Down {
    pause: Duration,
    next_retry: Instant,
    next_probe: Instant,
}

/// Messages that have failed together must not come back together.
fn jitter(pause: Duration) -> Duration {
    pause.mul_f64(rand::random_range(0.8..1.2))
}

impl<Id> Default for Queue<Id> {
    fn default() -> Self {
        Self {
            entries: HashMap::new(),
            keys: HashMap::new(),
            fresh: BTreeSet::new(),
            resting: BTreeSet::new(),
            on_their_way: 0,
            failed: 0,
            was_fresh: false,
            down: None,
            asked: None,
        }
    }
}

impl<Id: Copy + Ord + Hash> Queue<Id> {
    /// Adds a message with the hash of its key, unless it is there already.
    pub fn add(&mut self, id: Id, key: Option<u64>, since: SystemTime) {
        if self.contains(id) {
            return;
        }
        let (pause, place) = (Duration::ZERO, Place::Behind);
        let entry = Entry {
            key,
            since,
            pause,
            place,
        };
        self.entries.insert(id, entry);
        let line = key.map(|key| self.keys.entry(key).or_default());
        let ahead = line.map_or(0, |line| {
            line.push_back(id);
            line.len() - 1
        });
        if ahead == 0 {
            self.put(id, Place::Fresh);
        }
    }

    /// Whether it has this message.
    #[must_use]
    pub fn contains(&self, id: Id) -> bool {
        self.entries.contains_key(&id)
    }

    /// Whether this message waits for its answer.
    #[must_use]
    pub fn is_on_its_way(&self, id: Id) -> bool {
        let entry = self.entries.get(&id);
        entry.is_some_and(|entry| entry.place == Place::OnItsWay)
    }

    /// The number of its messages.
    #[must_use]
    pub fn size(&self) -> usize {
        self.entries.len()
    }

    /// How many of them have failed.
    #[must_use]
    pub fn failed(&self) -> usize {
        self.failed
    }

    /// The first message with this key, if that has failed.
    #[must_use]
    pub fn blocker(&self, key: u64) -> Option<Id> {
        let first = self.keys.get(&key)?.front().copied();
        first.filter(|id| !self.entries[id].pause.is_zero())
    }

    /// Whether the receiver seems to be down.
    #[must_use]
    pub fn is_down(&self) -> bool {
        self.down.is_some()
    }

    /// Whether the receiver has asked for a pause that is not over.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.asked.is_some_and(|until| Instant::now() < until)
    }

    /// A message to send now, if fewer than `max` are on their way. It is then on its way, too.
    pub fn take(&mut self, max: usize) -> Option<Id> {
        if self.on_their_way >= max || self.is_paused() {
            return None;
        }
        let now = Instant::now();
        let due = self.resting.first().filter(|(at, _)| *at <= now);
        let due = due.map(|(_, id)| *id);
        let id = match (
            &mut self.down,
            due,
            self.fresh.first().zip(self.fresh.last()),
        ) {
            (None, Some(due), Some(_)) if self.was_fresh => due,
            (None, _, Some((oldest, _))) => *oldest,
            (None, due, None) => due?,
            (Some(down), _, Some((_, newest))) if down.next_probe <= now => {
                down.next_probe = now + jitter(PROBE_EVERY);
                *newest
            }
            (Some(down), Some(due), _) if down.next_retry <= now => {
                down.pause = (2 * down.pause).min(DOWN_PAUSE_MAX);
                down.next_retry = now + jitter(down.pause);
                due
            }
            (Some(_), ..) => return None,
        };
        self.was_fresh = due != Some(id);
        self.put(id, Place::OnItsWay);
        Some(id)
    }

    /// When [`take`](Self::take) has a message again, unless an answer comes first.
    #[must_use]
    pub fn next_time(&self, max: usize) -> Option<Instant> {
        let (down, now) = (self.down.as_ref(), Instant::now());
        let fresh = (self.fresh.first()).map(|_| down.map_or(now, |down| down.next_probe));
        let retry =
            (self.resting.first()).map(|(at, _)| down.map_or(*at, |down| down.next_retry.max(*at)));
        let next = fresh.into_iter().chain(retry).min()?;
        (self.on_their_way < max).then(|| self.asked.map_or(next, |until| until.max(next)))
    }

    /// The receiver has confirmed a message.
    pub fn confirm(&mut self, id: Id) {
        self.down = None;
        self.remove(id);
    }

    /// A message that was taken has got no answer from the adapter, which says nothing about its receiver.
    pub fn put_back(&mut self, id: Id) {
        match self.entries.get(&id).map(|entry| entry.pause.is_zero()) {
            Some(true) => self.put(id, Place::Fresh),
            _ => self.put(id, Place::Resting(Instant::now())),
        }
    }

    /// A message that was on its way has failed. Returns about how long it waits.
    pub fn fail(&mut self, id: Id, failure: &Undelivered) -> Duration {
        let (now, asked) = (Instant::now(), failure.retry_after.min(ASKED_PAUSE_MAX));
        self.asked = self.asked.max(Some(now + asked));
        let max = if failure.is_away {
            self.down.get_or_insert(Down {
                pause: PAUSE_MIN,
                next_retry: now + jitter(PAUSE_MIN),
                next_probe: now + jitter(PAUSE_MIN),
            });
            DOWN_PAUSE_MAX
        } else {
            self.down = None;
            REFUSED_PAUSE_MAX
        };
        let Some(entry) = self.entries.get_mut(&id) else {
            return asked;
        };
        self.failed += usize::from(entry.pause.is_zero());
        entry.pause = (2 * entry.pause).clamp(PAUSE_MIN, max);
        let pause = entry.pause;
        self.put(id, Place::Resting(now + jitter(pause)));
        let down = self.down.as_ref().map(|down| down.pause);
        pause.max(asked).max(down.unwrap_or_default())
    }

    /// The messages whose retries end now that `failed` has failed: that one if its time is over, and if the receiver is
    /// down, all whose time is over.
    #[must_use]
    pub fn overdue(&self, failed: Id, retry_for: Option<Duration>) -> Vec<Id> {
        let Some(limit) = retry_for.and_then(|time| SystemTime::now().checked_sub(time)) else {
            return Vec::new();
        };
        let is_over = |(_, entry): &(&Id, &Entry)| {
            entry.since <= limit && matches!(entry.place, Place::Fresh | Place::Resting(_))
        };
        let ids = |(id, _): (&Id, _)| *id;
        match self.down.as_ref().filter(|down| down.pause >= SURELY_DOWN) {
            Some(_) => self.entries.iter().filter(is_over).map(ids).collect(),
            None => Vec::from_iter(self.entries.get_key_value(&failed).filter(is_over).map(ids)),
        }
    }

    /// Sends this message no more, and none behind it.
    pub fn give_up(&mut self, id: Id) {
        self.put(id, Place::GivenUp);
    }

    /// Ends the pauses of the receiver and of this message, and begins the time of its retries again.
    pub fn retry(&mut self, id: Id) {
        self.resume();
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.since = SystemTime::now();
            if matches!(entry.place, Place::Resting(_) | Place::GivenUp) {
                self.put_back(id);
            }
        }
    }

    /// Ends the pauses of the receiver.
    pub fn resume(&mut self) {
        (self.down, self.asked) = (None, None);
    }

    /// Removes the messages behind this one. Returns the lowest of them.
    pub fn shed(&mut self, id: Id) -> Option<Id> {
        let key = self.entries.get(&id)?.key?;
        let line = self.keys.get_mut(&key)?;
        let behind = line.split_off(line.iter().position(|other| *other == id)? + 1);
        for id in &behind {
            self.entries.remove(id);
        }
        behind.into_iter().min()
    }

    /// Removes a message, wherever it is. The next one with its key goes on.
    pub fn remove(&mut self, id: Id) {
        self.put(id, Place::Behind);
        let Some(entry) = self.entries.remove(&id) else {
            return;
        };
        self.failed -= usize::from(!entry.pause.is_zero());
        let Some((key, line)) = entry
            .key
            .and_then(|key| Some((key, self.keys.get_mut(&key)?)))
        else {
            return;
        };
        let place = line.iter().position(|other| *other == id);
        place.and_then(|place| line.remove(place));
        match (line.front().copied(), place) {
            (None, _) => drop(self.keys.remove(&key)),
            (Some(next), Some(0)) => self.put(next, Place::Fresh),
            (Some(_), _) => {}
        }
    }

    /// Removes the messages that are not on their way, unless they are to be `kept`.
    pub fn retain(&mut self, kept: impl Fn(Id) -> bool) {
        let all = self.entries.keys().copied();
        let gone: BTreeSet<_> = all
            .filter(|id| !self.is_on_its_way(*id) && !kept(*id))
            .collect();
        for id in gone {
            self.remove(id);
        }
    }

    fn put(&mut self, id: Id, place: Place) {
        let Some(entry) = self.entries.get_mut(&id) else {
            return;
        };
        match std::mem::replace(&mut entry.place, place) {
            Place::Fresh => _ = self.fresh.remove(&id),
            Place::Resting(at) => _ = self.resting.remove(&(at, id)),
            Place::OnItsWay => self.on_their_way -= 1,
            Place::Behind | Place::GivenUp => {}
        }
        match place {
            Place::Fresh => _ = self.fresh.insert(id),
            Place::Resting(at) => _ = self.resting.insert((at, id)),
            Place::OnItsWay => self.on_their_way += 1,
            Place::Behind | Place::GivenUp => {}
        }
    }
}

#[cfg(test)]
mod tests;
