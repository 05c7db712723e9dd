//! The way through the outbox, around the messages that must wait.
//!
//! If the broker refuses a destination, for example because its queue was deleted after the vote, all messages for it
//! wait. If it refuses one message, only later ones with the same key wait with it. The others go on.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use triumvir_participant::StorageError;

use super::retry::Retry;
use crate::journal::Waiting;
use crate::records::Broker;
use crate::shared::Shared;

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
    pub(super) retry: Retry,
}

impl Cursor {
    /// Those of the next `max` messages that need not wait. `None` at the end of the outbox.
    pub(super) fn advance<B: Broker>(
        &mut self,
        shared: &Shared<B>,
        max: usize,
    ) -> Result<Option<Vec<Waiting>>, StorageError> {
        let has_dropped = shared.has_dropped.swap(false, Ordering::SeqCst);
        if !shared.refused.take_retried().is_empty() || has_dropped {
            self.retry.hurry();
        }
        if self.retry.begins(self.next) {
            *self = Self {
                retry: std::mem::take(&mut self.retry),
                ..Self::default()
            };
        }
        shared.refused.report();
        let mut found = shared.journal.waiting(self.next, max)?;
        let Some(last) = found.last() else {
            self.retry.reach_end();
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

    /// Looks at the message with this number again.
    pub(super) fn rewind(&mut self, number: u64) {
        self.next = self.next.min(number);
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
        shared.refused.blame(one, false);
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
        shared.refused.blame(one, true);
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
        shared.refused.count_failure(one.number, why);
        shared.routes.doubt::<B>(to);
        self.retry.plan(shared.journal.end());
        reason
    }

    fn reason(&self, one: &Waiting) -> Option<&Reason> {
        if !self.retry.is_planned() {
            return None;
        }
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
