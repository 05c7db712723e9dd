//! The first waiting messages of one receiver. The others are only in the table, so memory does not grow with them.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};

use tokio::time::Instant;
use triumvir_messages::queue::Queue;

use super::PAGE;
use crate::notes::Notes;
use crate::part::{self, Head};
use crate::table::{Answer, FIRST, Filter, Range, Row, State, Table, Tally, next_page};

/// How many messages a lane holds. A receiver that refuses so many gets no later ones.
const SIZE_MAX: usize = 5000;

/// How many messages are sent ahead at most, for each that may be on its way.
const AHEAD_MAX: usize = 15;

/// The id of a row, and the number of one of its messages.
pub(super) type Id = (i64, u32);

pub(super) struct Lane {
    pub(super) queue: Queue<Id>,
    /// How many messages are sent ahead, and queue up at the adapter. It grows with each confirmation.
    pub(super) ahead: usize,
    /// It has seen the rows up to `cursor`, and none above `last` is for its receiver.
    cursor: i64,
    last: i64,
    /// For a message that has failed: the first later row with its key. Those are left out, because they could fill the
    /// lane.
    left_out: HashMap<Id, i64>,
    /// Since when messages have waited because of a failure, and the last answer.
    pub(super) failure: Option<(Instant, String)>,
}

/// The keys of the messages that are not retried. Later ones for the same receiver wait for them.
#[derive(Default)]
pub(super) struct BadKeys {
    hasher: RandomState,
    /// The first row of each.
    first: HashMap<u64, i64>,
    /// The bad rows.
    pub(super) tally: Tally,
    /// The waiting rows that have such a message.
    pub(super) waiting: BTreeSet<i64>,
}

impl BadKeys {
    fn hash(&self, head: &Head) -> Option<u64> {
        Some(self.hasher.hash_one((&head.to, head.key.as_ref()?)))
    }

    /// Adds a bad row.
    pub(super) fn add(&mut self, row: &Row, heads: &[Head], notes: Option<&Notes>) {
        self.tally.count += 1;
        self.tally.sum += i128::from(row.id);
        for head in heads {
            if notes.is_none_or(|notes| notes.is_open(head)) {
                self.hold(head, row.id);
            }
        }
    }

    /// Adds a message whose retries have ended, while its row waits for other receivers.
    pub(super) fn hold_waiting(&mut self, head: &Head, row: i64) {
        self.waiting.insert(row);
        self.hold(head, row);
    }

    fn hold(&mut self, head: &Head, row: i64) {
        if let Some(hash) = self.hash(head) {
            let first = self.first.entry(hash).or_insert(row);
            *first = row.min(*first);
        }
    }

    pub(super) fn blocks(&self, head: &Head, row: i64) -> bool {
        let first = self.hash(head).and_then(|hash| self.first.get(&hash));
        first.is_some_and(|first| *first < row)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// The hashes stay the same, because the messages that are on their way keep theirs.
    pub(super) fn clear(&mut self) {
        (self.first, self.tally, self.waiting) = Default::default();
    }
}

impl Default for Lane {
    fn default() -> Self {
        Self {
            queue: Queue::default(),
            ahead: 0,
            cursor: FIRST,
            last: FIRST,
            left_out: HashMap::new(),
            failure: None,
        }
    }
}

impl Lane {
    /// How many messages may await their answer, if `max` may be on their way to the receiver.
    pub(super) fn depth(&self, max: usize) -> usize {
        max + self.ahead.min(max.saturating_mul(AHEAD_MAX))
    }

    /// Notes that the table has rows for it among these ids.
    pub(super) fn expect(&mut self, (first, last): (i64, i64)) {
        self.cursor = match self.cursor >= self.last {
            true => first - 1,
            false => self.cursor.min(first - 1),
        };
        self.last = self.last.max(last);
    }

    /// Notes a new row. Returns whether that is next, and can be loaded at once.
    pub(super) fn admits(&mut self, row: i64) -> bool {
        let is_next = self.cursor >= self.last && self.queue.size() < SIZE_MAX;
        self.expect((row, row));
        if is_next {
            self.cursor = self.last;
        }
        is_next
    }

    pub(super) fn load(
        &mut self,
        name: &str,
        (row, heads, notes): (&Row, &[Head], &Notes),
        bad: &mut BadKeys,
    ) {
        let own = heads.iter().filter(|head| head.to == name);
        let mut own = own.filter(|head| notes.is_open(head)).peekable();
        if own.peek().is_none()
            && notes.receivers().any(|one| one == name)
            && !notes.has_ended(name)
        {
            // Somebody has changed its part. The attempt fails, and corrects the notes.
            self.queue.add((row.id, 0), None, notes.since());
        }
        for head in own {
            let (id, key) = ((row.id, head.number), bad.hash(head));
            if notes.has_ended(name) {
                bad.hold_waiting(head, row.id);
            } else if bad.blocks(head, row.id) || self.queue.contains(id) {
            } else if let Some(blocker) = key.and_then(|key| self.queue.blocker(key)) {
                self.leave_out(blocker, row.id);
            } else {
                self.queue.add(id, key, notes.since());
            }
        }
    }

    fn leave_out(&mut self, blocker: Id, row: i64) {
        let first = self.left_out.entry(blocker).or_insert(row);
        *first = row.min(*first);
    }

    /// Leaves out the messages behind one that has failed.
    pub(super) fn shed(&mut self, id: Id) {
        if let Some((row, _)) = self.queue.shed(id) {
            self.leave_out(id, row);
        }
    }

    /// Removes a message, and goes back to those that were left out behind it.
    pub(super) fn end(&mut self, id: Id) {
        self.queue.remove(id);
        if let Some(row) = self.left_out.remove(&id) {
            self.expect((row, row));
        }
    }

    pub(super) fn wants_rows(&self) -> bool {
        self.cursor < self.last && self.queue.size() + PAGE / 10 <= SIZE_MAX
    }

    /// Loads some of its next rows.
    pub(super) async fn fill(
        &mut self,
        table: &impl Table,
        at: &str,
        name: &str,
        bad: &mut BadKeys,
    ) -> Answer<()> {
        if !self.wants_rows() {
            return Ok(());
        }
        let mut range = Range {
            after: self.cursor,
            ..Range::all(at, State::Waiting)
        };
        let filter = Filter {
            up_to: Some(self.last),
            error_has: &format!("\"{name}\""),
            ..Filter::default()
        };
        let room = PAGE.min(SIZE_MAX - self.queue.size());
        for row in next_page(table, &mut range, filter, room)
            .await?
            .iter()
            .flatten()
        {
            if self.queue.size() >= SIZE_MAX {
                return Ok(());
            }
            if let Some(notes) = Notes::of(row) {
                self.load(name, (row, &part::heads(row), &notes), bad);
            }
            self.cursor = row.id;
        }
        self.cursor = range.after;
        Ok(())
    }

    /// Forgets all but the messages that are on their way, and what is known about the receiver.
    pub(super) fn clear(&mut self) {
        self.queue.retain(|_| false);
        self.left_out.clear();
        (self.cursor, self.last) = (FIRST, FIRST);
    }

    /// Forgets a failure that is over. Returns whether the lane is still needed.
    pub(super) fn tidy(&mut self) -> bool {
        let is_empty = self.queue.size() == 0 && self.cursor >= self.last;
        if is_empty || self.queue.failed() == 0 && !self.queue.is_down() && self.cursor >= self.last
        {
            self.failure = None;
        }
        !is_empty || self.queue.is_paused()
    }
}
