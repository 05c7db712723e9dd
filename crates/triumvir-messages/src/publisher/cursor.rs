//! The way through the outbox, around the messages that must wait.
//!
//! If the broker refuses a destination, for example because its queue was deleted after the vote, all messages for it
//! wait. If it refuses one message, only later ones with the same key wait with it. The others go on.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_participant::StorageError;

use super::PAUSE_MIN;
use crate::journal::Waiting;
use crate::records::Broker;
use crate::shared::Shared;

const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(30);

/// What a message waits for.
type Reason = Arc<str>;

#[derive(Default)]
pub(super) struct Cursor {
    /// The number of the first message that was not looked at yet.
    next: u64,
    destinations: HashMap<String, Reason>,
    /// By their number.
    messages: HashMap<u64, Reason>,
    /// The first refused message of each destination and key.
    keys: HashMap<(String, Vec<u8>), u64>,
    /// The pause before refused messages are tried again.
    pause: Duration,
    /// When they are tried again.
    again: Option<Instant>,
    /// The end of the outbox at the first refusal, and its time. Nothing is tried again before the cursor is there.
    /// Otherwise, many refusals could keep it from ever reaching the other messages.
    pass: Option<(u64, Instant)>,
}

impl Cursor {
    /// Those of the next `max` messages that need not wait. `None` at the end of the outbox.
    pub(super) fn advance<B: Broker>(
        &mut self,
        shared: &Shared<B>,
        max: usize,
    ) -> Result<Option<Vec<Waiting>>, StorageError> {
        // Also while there are always new messages.
        if self.pass.is_some_and(|(end, _)| end <= self.next) {
            self.end_pass();
        }
        if self.pass.is_none() && self.again.is_some_and(|again| again <= Instant::now()) {
            *self = Self {
                pause: (2 * self.pause).clamp(PAUSE_MIN, REFUSED_PAUSE_MAX),
                ..Self::default()
            };
        }
        shared.refused.report();
        let mut found = shared.journal.waiting(self.next, max)?;
        let Some(last) = found.last() else {
            self.end_pass();
            if self.again.is_none() {
                self.pause = PAUSE_MIN;
            }
            self.measure();
            return Ok(None);
        };
        self.next = last.number + 1;
        found.retain(|one| match self.reason(one) {
            Some(reason) => {
                shared.refused.add(one, reason.clone());
                false
            }
            None => true,
        });
        Ok(Some(found))
    }

    /// Leaves the other messages at least as much time as the refused ones may have taken.
    fn end_pass(&mut self) {
        if let Some((_, began)) = self.pass.take() {
            self.rest_at_least(began.elapsed().max(self.pause));
        }
    }

    /// Looks at the message with this number again.
    pub(super) fn rewind(&mut self, number: u64) {
        self.next = self.next.min(number);
    }

    /// The time until refused messages are tried again.
    pub(super) fn rest(&self) -> Duration {
        self.again
            .map_or(Duration::MAX, |again| again - Instant::now())
    }

    /// Does not try refused messages again for this long.
    pub(super) fn rest_at_least(&mut self, time: Duration) {
        self.again = self.again.max(Some(Instant::now() + time));
    }

    /// Whether `one` is behind a refused message.
    pub(super) fn waits(&self, one: &Waiting) -> bool {
        self.reason(one).is_some()
    }

    pub(super) fn is_refused(&self, to: &str) -> bool {
        self.destinations.contains_key(to)
    }

    /// Lets all messages for the destination of `one` wait.
    pub(super) fn refuse_destination<B: Broker>(
        &mut self,
        shared: &Shared<B>,
        one: &Waiting,
        why: &str,
    ) {
        let reason = self.refuse(shared, one, why);
        self.destinations.insert(one.message.to.clone(), reason);
        self.measure();
    }

    /// Lets `one` wait, and later messages with its key.
    pub(super) fn refuse_message<B: Broker>(
        &mut self,
        shared: &Shared<B>,
        one: &Waiting,
        why: &str,
    ) {
        let reason = self.refuse(shared, one, why);
        self.messages.insert(one.number, reason);
        if let Some(key) = key(one) {
            let first = self.keys.entry(key).or_insert(one.number);
            *first = one.number.min(*first);
        }
        self.measure();
    }

    fn refuse<B: Broker>(&mut self, shared: &Shared<B>, one: &Waiting, why: &str) -> Reason {
        let to = &one.message.to;
        let reason = Reason::from(format!(
            "the broker, which refuses a message to {to}: {why}"
        ));
        shared.refused.add(one, reason.clone());
        shared.routes.doubt::<B>(to);
        if self.again.is_none() {
            self.pass = Some((shared.journal.end(), Instant::now()));
            self.again = Some(Instant::now() + self.pause);
        }
        reason
    }

    fn reason(&self, one: &Waiting) -> Option<&Reason> {
        self.again?;
        let of_key = || {
            self.keys
                .get(&key(one)?)
                .filter(|first| **first < one.number)
        };
        let of_message = || self.messages.get(of_key().unwrap_or(&one.number));
        self.destinations.get(&one.message.to).or_else(of_message)
    }

    fn measure(&self) {
        let refused = self.destinations.len() + self.messages.len();
        metrics::gauge!("triumvir_messages_refused").set(refused as f64);
    }
}

pub(super) fn key(one: &Waiting) -> Option<(String, Vec<u8>)> {
    let key = one.message.key.as_ref()?;
    Some((one.message.to.clone(), key.as_bytes().to_vec()))
}
