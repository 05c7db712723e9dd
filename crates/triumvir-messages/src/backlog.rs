//! What waits in the journal for each receiver.

use std::collections::{BTreeSet, HashMap};

use parking_lot::{Mutex, MutexGuard};

use crate::journal::Waiting;

#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    shares: HashMap<String, Share>,
    /// Whether the publisher has once reached the end of the journal.
    is_complete: bool,
}

#[derive(Debug, Default)]
struct Share {
    numbers: BTreeSet<u64>,
    bytes: u64,
    /// How many of the messages have come from an outbox.
    relayed: usize,
}

impl Backlog {
    /// Counts the next messages of the journal. None means its end.
    pub(crate) fn add(&self, next: &[Waiting]) {
        let mut state = self.lock();
        state.is_complete |= next.is_empty();
        for one in next {
            let share = state.shares.entry(one.message.to.clone()).or_default();
            if share.numbers.insert(one.number) {
                share.bytes += one.size.bytes;
                share.relayed += usize::from(one.is_merged());
            }
        }
    }

    pub(crate) fn remove(&self, ended: &[Waiting]) {
        let mut state = self.lock();
        for one in ended {
            if let Some(share) = state.shares.get_mut(&one.message.to)
                && share.numbers.remove(&one.number)
            {
                share.bytes -= one.size.bytes;
                share.relayed -= usize::from(one.is_merged());
            }
        }
    }

    pub(crate) fn bytes(&self, to: &str) -> u64 {
        self.lock().shares.get(to).map_or(0, |share| share.bytes)
    }

    /// Whether messages wait that an earlier relay has handed over. `None` while that is not known.
    pub(crate) fn has_relayed(&self, to: &str) -> Option<bool> {
        let state = self.lock();
        let relayed = state.shares.get(to).map_or(0, |share| share.relayed);
        state.is_complete.then_some(relayed > 0)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}
